package accept_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/operate/maintain"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

// clocks is a source whose bridge has stopped, and whose database has a clock that can be shifted.
type clocks struct {
	*inprocess.System
	t      *testing.T
	source *source.Source
	conn   *publish.Conn
}

func newClocks(t *testing.T) *clocks {
	t.Helper()
	c := &clocks{System: inprocess.New(t, testkit.SharedPostgres(t), nil), t: t}
	c.Bridge.Stop(t)
	var err error
	c.source, err = source.New(c.Config, slog.New(slog.DiscardHandler))
	c.must(err)
	c.conn, err = publish.Connect(t.Context(), publish.Config{URL: c.NATS.URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	c.must(err)
	t.Cleanup(c.conn.Close)
	return c
}

func (c *clocks) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// shift sets the database's clock, as the SQL of the source's new connections reads it, to the host's plus an interval.
func (c *clocks) shift(interval string) {
	c.t.Helper()
	const body = `() RETURNS timestamptz LANGUAGE sql AS $$ SELECT pg_catalog.clock_timestamp() + interval 'SHIFT' $$;`
	testkit.Exec(c.t, c.URL, strings.ReplaceAll(`CREATE OR REPLACE FUNCTION public.now`+body+`CREATE OR REPLACE FUNCTION public.clock_timestamp`+body+
		`DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET search_path = public, pg_catalog', current_database()); END $$`, "SHIFT", interval))
}

func (c *clocks) now() time.Time {
	c.t.Helper()
	sql, err := c.source.ConnectSQL(c.t.Context(), "setup")
	c.must(err)
	defer source.CloseSQL(c.t.Context(), sql)
	var now time.Time
	c.must(sql.QueryRow(c.t.Context(), "SELECT clock_timestamp()").Scan(&now))
	return now
}

func (c *clocks) checkpoint() *publish.Checkpoint {
	c.t.Helper()
	cp, err := c.conn.ReadCheckpoint(c.t.Context(), "app")
	c.must(err)
	return cp
}

// acceptLostCheckpoint returns the checkpoint that replaces a deleted one.
func (c *clocks) acceptLostCheckpoint() *publish.Checkpoint {
	c.t.Helper()
	kv, err := c.JS.KeyValue(c.t.Context(), publish.Bucket)
	c.must(err)
	c.must(kv.Delete(c.t.Context(), "app"))
	inprocess.AcceptAll(c.t, c.Config, "there is no checkpoint")
	return c.checkpoint()
}

// beginReplay records the gap that a replay opens before it publishes its first row.
func (c *clocks) beginReplay() *records.OpenGap {
	c.t.Helper()
	store, now := records.Of(c.source, c.conn), c.now()
	c.must(store.Under(slotlock.None).RecordGap(c.t.Context(), &missing.Gap{Why: missing.NotCompared, Since: now.Add(-time.Minute), Until: now}))
	gap, err := store.ReadGap(c.t.Context())
	c.must(err)
	return gap
}

func TestAnAcceptAndAReplayAreOrderedWhateverTheClocksSay(t *testing.T) {
	t.Parallel()
	c := newClocks(t)
	for _, shift := range []string{"-1h", "1h"} {
		c.shift(shift)
		cp := c.acceptLostCheckpoint()
		gap := c.beginReplay()
		if !gap.IsReplayed(cp) {
			t.Errorf("%s: a whole replay after an accept counts as unfinished", shift)
		}
		if gap.IsReplayed(c.acceptLostCheckpoint()) {
			t.Errorf("%s: a replay that an accept has ended counts as complete", shift)
		}
	}

	gap := c.beginReplay()
	c.shift("0")
	if gap.IsReplayed(c.acceptLostCheckpoint()) {
		t.Error("after a move to a server whose clock is behind, a replay that an accept has ended counts as complete")
	}
}

func TestABridgeTakesAnAcceptedCheckpointAfterTheClockWasSetBack(t *testing.T) {
	t.Parallel()
	c := newClocks(t)
	c.shift("1h")
	known := c.acceptLostCheckpoint()
	c.shift("0")
	c.must(c.JS.DeleteStream(t.Context(), "OUTBOX"))
	inprocess.AcceptAll(t, c.Config, "OUTBOX")
	if next := c.checkpoint(); !next.AcceptedAt.After(known.AcceptedAt) {
		t.Errorf("the accept at %v seems not to follow the one at %v", next.AcceptedAt, known.AcceptedAt)
	}
}

func TestRowsStayAfterALossIfTheClockOfTheDatabaseIsAhead(t *testing.T) {
	t.Parallel()
	c := newClocks(t)
	c.shift("1h")
	c.acceptLostCheckpoint()
	c.RestartAndCheck(t, 1, 10)
	c.Bridge = inprocess.Start(t, c.Config) // maintain waits until the slot has passed what other tests write
	defer c.Bridge.Stop(t)

	cfg := *c.Config
	cfg.Retention.Keep = 30 * time.Minute
	m := maintain.Maintainer{Source: c.source.With(&cfg), DryRun: true, Timeout: testkit.Patience(30 * time.Second)}
	if _, err := m.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "a loss was accepted") {
		t.Errorf("maintain does not pause: %v", err)
	}
}

// A transaction that is younger than those that a checkpoint covers shows a restore, also if the bridge's clock has not reached it.
func TestACheckpointCoversItsCommitsWhateverTheClockOfTheBridgeSays(t *testing.T) {
	t.Parallel()
	c := newClocks(t)
	for _, writer := range []string{"a bridge with rows", "a bridge without rows"} {
		cp, stopped := c.checkpoint(), c.now()
		for _, shift := range []time.Duration{time.Hour, -time.Hour} {
			cp.WrittenAt = stopped.Add(shift)
			if covered := history.CoveredBefore(cp); covered.After(stopped.Add(time.Second)) || !covered.After(cp.CommittedAt) {
				t.Errorf("%s, shifted by %v: commits up to %v are covered; it has stopped at %v", writer, shift, covered, stopped)
			}
		}
		c.Bridge = inprocess.Start(t, c.Config)
		testkit.Exec(t, c.URL, "SELECT pg_logical_emit_message(true, 'other', '')")
		c.WaitConfirmed(t)
		c.Bridge.Stop(t)
	}
}
