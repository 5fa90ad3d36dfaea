package missing_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The old relay has sent the rows up to 12.
func TestOnlyTheOldRelaysRowsOfTheWindowAreCounted(t *testing.T) {
	t.Parallel()
	s := newSetup(t, 20, jetstream.StreamConfig{})
	testkit.Exec(t, s.url, "ALTER TABLE outbox ADD published_at timestamptz DEFAULT now()")
	tx, err := outboxsql.BeginRead(t.Context(), s.read)
	s.must(err)
	stream, err := s.conn.OpenStream(t.Context(), "OUT", []string{"out.>"})
	s.must(err)
	side := missing.TableAndStream{
		Table:    outboxsql.Spec{Table: &event.Table{Name: "public.outbox", Kind: event.KindEvent}, Marks: true},
		Stream:   stream,
		Takeover: outboxsql.Takeover{Rows: true, UpTo: map[string]string{"created_at": "2026-01-01 00:12:00+00"}},
	}

	for _, c := range []struct {
		window missing.Window
		want   int64
	}{
		{missing.Window{All: true}, 12},
		{missing.Window{Since: createdAt(10)}, 3},
		{missing.Window{Since: createdAt(13)}, 0},
		{missing.Window{All: true, Aggregate: "order/1"}, 2},
	} {
		if done, err := missing.CountDoneBefore(t.Context(), tx, side, c.window); err != nil || done.Rows != c.want {
			t.Errorf("%+v has %+v, want %d rows: %v", c.window, done, c.want, err)
		}
	}
}

// Rows 1 and 2 are older than the stream's first message, and only row 1 is marked.
func TestARecoveryLeavesOutMarkedRowsThatMayBeAnotherRelays(t *testing.T) {
	t.Parallel()
	s := newSetup(t, 5, jetstream.StreamConfig{})
	testkit.Exec(t, s.url, "ALTER TABLE outbox ADD published_at timestamptz; UPDATE outbox SET published_at = now() WHERE id = 1")
	s.putRows(3, 5)

	for recorded, want := range map[bool]string{false: "missing 2", true: "missing 1, missing 2"} {
		_, findings := s.compare(func(c *missing.Comparison) {
			c.Window.Recovery, c.Window.Doubtful = true, true
			c.Sides[0].Table.Published.Column = "published_at"
			c.Sides[0].Takeover.Recorded = recorded
		})
		if got := strings.Join(findings, ", "); got != want {
			t.Errorf("with a record that no relay had marked a row: %t, it finds %q, want %q", recorded, got, want)
		}
	}
}
