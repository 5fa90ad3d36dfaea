package drift_test

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

const alteredAndBack = "ALTER PUBLICATION tidegate SET (publish = 'update'); ALTER PUBLICATION tidegate SET (publish = 'insert')"

// riskWindow returns the beginning of the window in which rows may be missing, as an LSN and as the text of the drift error.
func riskWindow(t *testing.T, err error) (from decoder.LSN, text string) {
	t.Helper()
	found := regexp.MustCompile(`committed between ((\S+) \([^)]+\)) and \S+ \([^)]+\) may be missing`).FindStringSubmatch(fmt.Sprint(err))
	if found == nil {
		t.Fatalf("the error names no window: %v", err)
	}
	return parseLSN(t, found[2]), found[1]
}

// waitForDriftCheck waits until the checkpoint has a drift check after the current LSN.
func (d *driftEnv) waitForDriftCheck(t *testing.T) {
	t.Helper()
	end := parseLSN(t, testkit.Value[string](t, d.url, "SELECT pg_current_wal_insert_lsn()::text"))
	testkit.Eventually(t, 20*time.Second, func() bool {
		testkit.Exec(t, d.url, inprocess.InsertRow)
		return d.lastDriftCheck(t) >= end
	}, "a drift check after %s is in the checkpoint", end)
}

// checkpoint returns the bridge's checkpoint, as stored in its bucket.
func (d *driftEnv) checkpoint(t *testing.T) (jetstream.KeyValue, []byte) {
	t.Helper()
	kv, err := d.js.KeyValue(t.Context(), "tidegate")
	if err != nil {
		t.Fatal(err)
	}
	entry, err := kv.Get(t.Context(), "app")
	if err != nil {
		t.Fatal(err)
	}
	return kv, entry.Value()
}

// lastDriftCheck returns the LSN of the drift check in the checkpoint, or 0.
func (d *driftEnv) lastDriftCheck(t *testing.T) decoder.LSN {
	t.Helper()
	_, entry := d.checkpoint(t)
	lsn := regexp.MustCompile(`"catalog":\{"at":"[^"]+","lsn":"([^"]+)"`).FindSubmatch(entry)
	if lsn == nil {
		return 0
	}
	return parseLSN(t, string(lsn[1]))
}

// Neither a restart by a supervisor nor a takeover by a standby clears drift. Only tidegate accept does.
func TestDriftIsRememberedAfterARestartOrTakeover(t *testing.T) {
	t.Parallel()
	d := newDriftEnv(t, inprocess.OutboxTable)
	standby := inprocess.Start(t, d.cfg)
	testkit.Eventually(t, 20*time.Second, func() bool {
		return testkit.Value[int](t, d.url, "SELECT count(*)::int FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE '%_standby'") == 1
	}, "one instance is a standby")
	before := d.execInTx(t, alteredAndBack)
	testkit.Exec(t, d.url, inprocess.InsertRow)
	first := d.wantDrift(t, before, "publication tidegate: it was altered")
	from, text := riskWindow(t, first)
	if from > before {
		t.Errorf("the window begins at %s, which is after the change at %s", from, before)
	}
	for what, b := range map[string]*inprocess.Bridge{"standby": standby, "new instance": inprocess.Start(t, d.cfg)} {
		err := b.Wait(t, 20*time.Second)
		t.Logf("the %s: %v", what, err)
		if _, again := riskWindow(t, err); exitcode.Code(err) != exitcode.Drift || again != text {
			t.Errorf("the %s ended with %d, its window begins at %s, and not at %s", what, exitcode.Code(err), again, text)
		}
		if hint := exitcode.Hint(err); !strings.Contains(hint, "tidegate recover") || !strings.Contains(hint, `WHERE "created_at" >= '`) {
			t.Errorf("the hint of the %s does not contain the commands: %s", what, hint)
		}
	}
	inprocess.AcceptAll(t, d.cfg, "between "+text)
	stored := inprocess.Messages(t, d.js, "OUTBOX")
	d.run(t)
	testkit.Exec(t, d.url, inprocess.InsertRow)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, d.js, "OUTBOX") > stored }, "it continues")
	if err := d.End(t); err != nil {
		t.Fatal(err)
	}
}

// A change that ends a running bridge also prevents the next start if it is made while no bridge runs. Harmless changes do not.
func TestDriftWhileNoBridgeRunsIsFoundAtTheNextStart(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	const second = "outboxes: [{table: public.outbox, kind: event, stream: OUTBOX}, {table: public.more, kind: event, stream: OUTBOX}]"
	const one = "outboxes: [{table: public.outbox, kind: event, stream: OUTBOX}]"
	makeMore := strings.Replace(inprocess.OutboxTable, "TABLE outbox", "TABLE more", 1)
	for name, tc := range map[string]struct {
		sql, outboxes string
		drift         string // "" means that the bridge continues
		window        bool
	}{
		"altered and altered back":                    {alteredAndBack, one, "publication tidegate: it was altered", true},
		"table removed and added again":               {"ALTER PUBLICATION tidegate DROP TABLE outbox; ALTER PUBLICATION tidegate ADD TABLE outbox", one, "removed and added again", true},
		"altered":                                     {"ALTER PUBLICATION tidegate SET (publish = 'update')", one, "does not publish inserts", true},
		"harmless":                                    {"ALTER TABLE outbox ADD COLUMN more text; CREATE INDEX ON outbox (aggregate_id); GRANT SELECT ON outbox TO public; TRUNCATE outbox", one, "", false},
		"second outbox added":                         {makeMore + "; ALTER PUBLICATION tidegate ADD TABLE more", second, "", false},
		"second outbox, not yet published":            {makeMore, second, "does not publish public.more", false},
		"second added, first removed and added again": {makeMore + "; ALTER PUBLICATION tidegate SET TABLE more; ALTER PUBLICATION tidegate SET TABLE outbox, more", second, "table public.outbox: publication tidegate was altered", true},
		"publication recreated for two tables": {makeMore + `; DROP PUBLICATION tidegate;
			CREATE PUBLICATION tidegate FOR TABLE outbox, more WITH (publish = 'insert', publish_via_partition_root = true)`, second, "it was dropped and recreated", true},
	} {
		t.Run(name, func(t *testing.T) {
			if tc.outboxes == one && tc.sql != alteredAndBack { // package slot tells these changes apart
				testkit.Long(t)
			}
			t.Parallel()
			d := newDriftEnv(t, inprocess.OutboxTable)
			d.waitForDriftCheck(t)
			if err := d.End(t); err != nil {
				t.Fatal(err)
			}
			lastCheck := d.lastDriftCheck(t)
			rows := testkit.Value[int](t, d.url, "SELECT count(*)::int FROM outbox")
			testkit.Exec(t, d.url, tc.sql)
			text := strings.Replace(inprocess.Config, one, tc.outboxes, 1) + "slot: {name: " + d.cfg.Slot.Name + "}\n"
			d.cfg = inprocess.Load(t, text, map[string]string{"PG": d.url, "NATS": d.nats.URL()})
			if tc.drift == "" {
				d.restartAndCheck(t, rows, tc.outboxes == second)
				return
			}
			err := inprocess.Start(t, d.cfg).Wait(t, 20*time.Second)
			if exitcode.Code(err) != exitcode.Drift || !strings.Contains(err.Error(), tc.drift) {
				t.Fatalf("ended with %d: %v", exitcode.Code(err), err)
			}
			if !tc.window {
				if strings.Contains(err.Error(), "committed between") || strings.Contains(exitcode.Hint(err), "tidegate recover") {
					t.Fatalf("a table that was never published cannot miss rows: %v: %s", err, exitcode.Hint(err))
				}
				return
			}
			if from, _ := riskWindow(t, err); from != lastCheck {
				t.Errorf("the window begins at %s, but the last drift check was at %s", from, lastCheck)
			}
			if strings.Contains(err.Error(), "public.more") {
				t.Errorf("a table that was never published cannot miss rows: %v", err)
			}
		})
	}
}

// restartAndCheck starts the bridge again, and checks that all rows are published, including those of a second outbox.
func (d *driftEnv) restartAndCheck(t *testing.T, rows int, second bool) {
	t.Helper()
	d.run(t)
	testkit.Exec(t, d.url, inprocess.InsertRow)
	want := uint64(rows + 1)
	if second {
		testkit.Exec(t, d.url, strings.Replace(inprocess.InsertRow, "INTO outbox", "INTO more", 1))
		want++
	}
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, d.js, "OUTBOX") == want }, "all rows are stored")
	if err := d.End(t); err != nil {
		t.Fatal(err)
	}
}

// If the publication still omitted rows, more would be missing after accept.
func TestUnrepairedDriftCannotBeAccepted(t *testing.T) {
	t.Parallel()
	d := newDriftEnv(t, inprocess.OutboxTable)
	before := d.execInTx(t, "ALTER PUBLICATION tidegate SET (publish = 'update')")
	err := d.wantDrift(t, before, "does not publish inserts")
	read := func() error { _, err := inprocess.CheckAccept(t, d.cfg); return err }
	if err := read(); exitcode.Code(err) != exitcode.Drift || !strings.Contains(exitcode.Hint(err), "SET (publish = 'insert, update'); then run the command again") {
		t.Fatalf("got %v: %s", err, exitcode.Hint(err))
	}
	testkit.Exec(t, d.url, "ALTER PUBLICATION tidegate SET (publish = 'insert')")
	conn := testkit.Connect(t, d.url)
	if _, err := conn.Exec(t.Context(), "BEGIN; ALTER PUBLICATION tidegate SET (publish = 'update')"); err != nil {
		t.Fatal(err)
	}
	if err := read(); exitcode.Code(err) != exitcode.Postgres || !strings.Contains(err.Error(), "has not ended") {
		t.Fatalf("while it is being altered again: %v", err)
	}
	if _, err := conn.Exec(context.Background(), "ROLLBACK"); err != nil {
		t.Fatal(err)
	}
	d.repairAndContinue(t, err)
}

// The checkpoint of a version that did not store the catalog offers nothing to compare with.
func TestCheckpointOfAnOlderVersionIsUsed(t *testing.T) {
	t.Parallel()
	d := newDriftEnv(t, inprocess.OutboxTable)
	d.waitForDriftCheck(t)
	if err := d.End(t); err != nil {
		t.Fatal(err)
	}
	kv, entry := d.checkpoint(t)
	older := regexp.MustCompile(`"catalog":\{.*\},("written_at")`).ReplaceAll(entry, []byte("$1"))
	if strings.Contains(string(older), "catalog") {
		t.Fatalf("the checkpoint still has a catalog: %s", older)
	}
	if _, err := kv.Put(t.Context(), "app", older); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, d.url, alteredAndBack)
	d.run(t)
	testkit.Eventually(t, 20*time.Second, func() bool { return d.lastDriftCheck(t) > 0 }, "a drift check is in the checkpoint")
	if err := d.End(t); err != nil {
		t.Fatal(err)
	}
}
