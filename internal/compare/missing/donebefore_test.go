package missing_test

import (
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
