package instance

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

func TestWhichRowsKeepTheirTurn(t *testing.T) {
	for _, c := range []struct {
		name               string
		outOfOrder, parked bool
		late               string
		want               bool
	}{
		{name: "later rows wait for a row from the slot", want: true},
		{name: "they have waited behind a parked row", outOfOrder: true, parked: true, want: true},
		{name: "they were sent before a repair was parked", outOfOrder: true, parked: true, late: event.LateRepair},
		{name: "they have not waited for a row that a command requests", outOfOrder: true},
	} {
		if got := keepsItsTurn(c.outOfOrder, c.parked, c.late); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

func TestWhyAStreamLacksAMessage(t *testing.T) {
	for _, c := range []struct {
		name                       string
		overtaken, removes, parked bool
		want                       absence
	}{
		{name: "without a later event the row is still to be sent", want: notSentYet},
		{name: "that the stream removes messages proves nothing alone", removes: true, want: notSentYet},
		{name: "a later event in such a stream shows that the row was stored", overtaken: true, removes: true, want: removedSince},
		{name: "it shows that for a parked row too", overtaken: true, removes: true, parked: true, want: removedSince},
		{name: "a later event in a stream that keeps all shows that the row is missing", overtaken: true, want: passedOver},
		{name: "a parked row does not become a repair", overtaken: true, parked: true, want: notSentYet},
	} {
		if got := whyAbsent(c.overtaken, c.removes, c.parked); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestWhenARenumberedRowCountsAsStored(t *testing.T) {
	p := &Preparer{Renumbered: map[CommitRow]uint64{{Commit: 10, MsgID: "a"}: 7}}
	for _, c := range []struct {
		name   string
		commit decoder.LSN
		id     string
		want   uint64
	}{
		{"the same id in the same transaction is stored", 10, "a", 7},
		{"the same id in another transaction is another row", 11, "a", 0},
		{"another id in the same transaction is another row", 10, "b", 0},
	} {
		seq, ok := p.findRenumbered(c.commit, []byte(c.id))
		if seq != c.want || ok != (c.want != 0) {
			t.Errorf("%s: got %d, %v", c.name, seq, ok)
		}
	}
}

func TestWhichMessagesMayDifferBetweenTwoAttempts(t *testing.T) {
	outbox, table := &source.Outbox{}, &source.Outbox{Changes: &config.Table{}}
	for name, c := range map[string]struct {
		row  *inflight.Row
		want bool
	}{
		"a parked row of an outbox is the same": {&inflight.Row{Outbox: outbox, Parked: true}, false},
		"a change from the slot is the same":    {&inflight.Row{Outbox: table}, false},
		"a parked change may be read again":     {&inflight.Row{Outbox: table, Parked: true}, true},
		"a copied row may be read again":        {&inflight.Row{Outbox: table, Event: event.Event{Run: "1"}}, true},
	} {
		if got := mayBeReadFromTable(c.row); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
