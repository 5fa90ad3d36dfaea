package unattended_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// In strict mode, synchronous_standby_names stays "*" from the return of a replica until Patroni's next round.
func TestDoctorLetsPatroniNameAReplicaThatIsBack(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{})
	testkit.Exec(t, s.URL, "GRANT pg_monitor TO "+s.Role.Name)
	replica := s.PG.Standby(t)
	replica.Stop(t, testkit.Fast)
	testkit.Connect(t, s.URL+"&application_name=Patroni")
	doctor := func(wantCode int, wantText string) {
		t.Helper()
		code, out := s.Program.Run(t, timeout, testkit.Call{Args: []string{"doctor", "--json"}, Config: s.Config})
		if code != wantCode || !strings.Contains(out, wantText) {
			t.Fatalf("exit code %d, want %d and %q:\n%s", code, wantCode, wantText, out)
		}
	}
	awaitReplicas := func(n int) {
		t.Helper()
		testkit.Eventually(t, timeout, func() bool {
			return testkit.Value[int](t, s.URL, "SELECT count(*)::int FROM pg_stat_replication WHERE state = 'streaming'") == n
		}, "%d replicas stream", n)
	}
	awaitReplicas(0)
	testkit.SynchronousStandby(t, s.URL, "*")
	defer testkit.SynchronousStandby(t, s.URL, "") // or dropping the database would wait
	doctor(3, "bring a replica back")

	replica.Start(t)
	awaitReplicas(1)
	doctor(3, "Patroni has named none")

	// The new value takes effect once doctor waits for it.
	testkit.Exec(t, s.URL, "ALTER SYSTEM SET synchronous_standby_names = 'walreceiver'")
	patroni, reloaded := testkit.Connect(t, s.URL), make(chan error, 1)
	go func() {
		_, err := patroni.Exec(t.Context(), `DO $$ BEGIN
			WHILE NOT EXISTS (SELECT FROM pg_stat_activity WHERE query = 'SHOW synchronous_standby_names') LOOP
				PERFORM pg_sleep(0.05), pg_stat_clear_snapshot();
			END LOOP;
			PERFORM pg_reload_conf();
		END $$`)
		reloaded <- err
	}()
	doctor(0, "commits do not wait for the bridge")
	err := <-reloaded
	if err != nil {
		t.Fatal(err)
	}
}
