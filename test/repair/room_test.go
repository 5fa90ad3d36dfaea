package repair_test

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestAFullTMPDIRSaysHowMuchIsNeededAndLosesNothing(t *testing.T) {
	if os.Getenv("ROUNDS") == "" {
		t.Skip("part of make faults, which needs root to mount a small disk")
	}
	t.Parallel()
	s := env.New(t, env.Options{Config: env.Config + "slot: {verify_interval: 1s}\n"})
	const insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', n % 1000, 'e', '{}' FROM generate_series(1, $1) n"
	bridge := s.Start(t)
	bridge.WaitLog(t, time.Minute, "initial copy complete")
	testkit.Exec(t, s.URL, insert, 50_000)
	stateOf(t, s).awaitHistory(t, s.URL, true)
	env.Stop(t, bridge)
	testkit.DropSlots(t, s.URL)
	testkit.Exec(t, s.URL, insert, 100)

	// The first size is too small for the gap, and the second for the comparison that follows it.
	disk := testkit.NewSmallDisk(t, 8<<10)
	s.Env = map[string]string{"TMPDIR": disk.Dir}
	var needs []string
	for _, size := range []int{8 << 10, 2 << 20} {
		disk.Resize(t, size)
		for _, command := range []string{"replay", "recover --yes"} {
			out := run(t, s, 2, strings.Fields(command)...)
			if needs = regexp.MustCompile(`needs up to ([0-9.]+) MiB in ` + disk.Dir).FindStringSubmatch(out); needs == nil {
				t.Fatalf("%s prints:\n%s", command, out)
			}
		}
	}
	mebibytes, _ := strconv.ParseFloat(needs[1], 64)
	disk.Resize(t, int(mebibytes*(1<<20)))
	run(t, s, 0, "recover", "--yes")
	s.Start(t)
	wantEachRowOnce(t, s)
}
