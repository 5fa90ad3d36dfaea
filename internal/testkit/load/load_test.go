package load_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// slowCommits delays each transaction's commit, which then goes on even if it is cancelled.
const slowCommits = `CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		IF current_setting('test.delayed', true) IS DISTINCT FROM 'on' THEN
			PERFORM set_config('test.delayed', 'on', true);
			BEGIN PERFORM pg_sleep(0.5); EXCEPTION WHEN query_canceled THEN PERFORM pg_sleep(0.5); END;
		END IF;
		RETURN NULL;
	END $$;
	CREATE CONSTRAINT TRIGGER delay AFTER INSERT ON outbox INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION delay()`

// Tests count the rows once the writers have ended, so no commit may follow.
func TestNoCommitOutlastsTheWriters(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T, string) (end func()){
		"Write":              func(t *testing.T, url string) func() { return load.Write(t, url, 100, 1).End },
		"InsertConcurrently": inprocess.InsertConcurrently,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := testkit.SharedPostgres(t).PlainDatabase(t)
			testkit.Exec(t, url, inprocess.OutboxTable+";"+slowCommits)
			committing := func() int {
				return testkit.Value[int](t, url, "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'")
			}

			end := start(t, url)
			testkit.Eventually(t, time.Minute, func() bool { return committing() > 0 }, "a writer commits")
			end()
			if n := committing(); n > 0 {
				t.Errorf("%d transactions are still committing", n)
			}
		})
	}
}
