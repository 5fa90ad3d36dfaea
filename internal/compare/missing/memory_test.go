package missing

import (
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMessagesAreRememberedOnlyWhileEveryStreamContinues(t *testing.T) {
	was := publish.State{First: 3, Last: 9, FirstAt: hour(1)}
	type present struct {
		TableAndStream
		state       publish.State
		interrupted bool
	}
	unchanged := func() present {
		side := TableAndStream{Table: outboxsql.Spec{Table: &event.Table{Name: "t"}}, Stream: &publish.Stream{Name: "S"}}
		return present{TableAndStream: side, state: was}
	}

	for name, c := range map[string]struct {
		change func(*present)
		kept   bool
	}{
		"grown":               {func(p *present) { p.state.Last++ }, true},
		"trimmed":             {func(p *present) { p.state.First, p.state.FirstAt = 4, hour(2) }, true},
		"restored":            {func(p *present) { p.state.Last-- }, false},
		"begun earlier":       {func(p *present) { p.state.First-- }, false},
		"created again":       {func(p *present) { p.state.FirstAt = hour(2) }, false},
		"a deleted message":   {func(p *present) { p.state.Deleted++ }, false},
		"an accepted history": {func(p *present) { p.ForeignUpTo = 9 }, false},
		"a work queue":        {func(p *present) { p.Stream.Retention = jetstream.WorkQueuePolicy }, false},
		"another stream":      {func(p *present) { p.Stream.Name = "other" }, false},
		"another table":       {func(p *present) { p.Table.Name = "other" }, false},
		"interrupted":         {func(p *present) { p.interrupted = true }, false},
	} {
		changed, other := unchanged(), unchanged().TableAndStream
		c.change(&changed)
		m := Memory{complete: !changed.interrupted, floor: 7, sides: slices.Repeat([]remembered{{table: "t", stream: "S", state: was}}, 3)}

		err := m.open(t.TempDir(), []TableAndStream{other, changed.TableAndStream, other}, []publish.State{was, changed.state, was})
		if err != nil {
			t.Fatal(err)
		}
		if (m.sides[1].state.Last > 0) != c.kept || (m.floor > 0) != c.kept || m.HasRows() {
			t.Errorf("%s: the memory is %+v", name, m)
		}
		m.Close()
	}
}
