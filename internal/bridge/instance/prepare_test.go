package instance

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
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

// restartedAfter returns a Preparer whose stream holds some messages, and no others.
func restartedAfter(res *Resources, s *publish.Stream, stored ...*event.Message) *Preparer {
	tail := publish.NewTail(s, "app", 0, publish.State{})
	for i, m := range stored {
		tail.Add(&publish.Message{Seq: uint64(i + 1), Subject: m.Subject, Header: headerOf(m)})
	}
	p := newPreparer(res)
	p.SetTail(s, tail)
	return p
}

func outcomeOf(r *inflight.Row) string {
	switch {
	case r.Unpublishable != nil:
		return "parked"
	case r.Pub.Done:
		return fmt.Sprint("stored at ", r.Pub.Seq)
	}
	return strings.TrimSpace("sent " + headerOf(&r.Pub.Msg).Get(event.HeaderLate))
}

func TestARestartSkipsExactlyTheStoredRows(t *testing.T) {
	res := unconnected(t)
	a := res.Source.Outboxes[0]
	stored := outboxRow(t, a, 20, "2 order x 1")
	prepare(t, newPreparer(res), stored)

	for _, tc := range []struct {
		commit            decoder.LSN
		text, state, want string
	}{
		{20, "2 order x 1", "", "stored at 1"},
		{20, "2 order x 1", "unreadable", "stored at 1"},
		{20, "2 order x 1", "parked", "stored at 1"},
		{30, "2 order x 1", "removing", "sent"},
		{10, "1 order x 1", "", "sent repair"},
		{10, "1 order x 1", "parked", "sent"},
		{10, "1 order x 1", "removing", "stored at 0"},
		{10, "1 order x 1", "removing requested", "sent"},
		{10, "1 order y 1", "removing", "sent"},
		{10, "1 offer x 1", "removing", "sent"},
	} {
		a.Stream.MaxMsgsPerSubject = 0
		r := outboxRow(t, a, tc.commit, tc.text)
		for state := range strings.FieldsSeq(tc.state) {
			switch state {
			case "unreadable":
				r.Unpublishable = &event.SchemaError{}
			case "parked":
				r.Parked, r.Pub.OutOfOrder = true, true
			case "requested":
				r.Pub.OutOfOrder = true
			case "removing":
				a.Stream.MaxMsgsPerSubject = 1
			}
		}

		other := outboxRow(t, res.Source.Outboxes[1], tc.commit, tc.text)
		prepare(t, restartedAfter(res, a.Stream, &stored.Pub.Msg), other, r)
		if outcomeOf(r) != tc.want || outcomeOf(other) != "sent" {
			t.Errorf("%+v is %s, and in the other outbox %s", tc, outcomeOf(r), outcomeOf(other))
		}
	}

	p := restartedAfter(res, a.Stream)
	p.Renumbered = map[CommitRow]uint64{{20, stored.Pub.Msg.ID}: 7}
	r := outboxRow(t, a, 20, "2 order x 1")
	prepare(t, p, r)
	if outcomeOf(r) != "stored at 7" {
		t.Errorf("a renumbered row from before the checkpoint is %s", outcomeOf(r))
	}
}

func TestARemovedMessageIsNotRepeatedAcrossATruncate(t *testing.T) {
	res := unconnected(t)
	table := res.Source.Tables[0]
	noError(t, res.Source.SetShape(table, &changes.Shape{Columns: []changes.Column{{Name: "id"}}, Key: []int{0}, Geometry: -1}))
	table.Stream.MaxMsgsPerSubject = 1
	created := changes.Change{Action: changes.Created, Key: []byte("1"), New: textRow("1")}
	truncated := changes.Change{Action: changes.Truncated}

	for _, order := range [][2]changes.Change{{created, truncated}, {truncated, created}} {
		first := res.Pool.Row(inflight.ChangeRecord(table, order[0], committedAt(10)))
		second := res.Pool.Row(inflight.ChangeRecord(table, order[1], committedAt(20)))
		third := res.Pool.Row(inflight.ChangeRecord(table, order[0], committedAt(30)))
		prepare(t, newPreparer(res), second)
		prepare(t, restartedAfter(res, table.Stream, &second.Pub.Msg), first, third)
		if !first.Pub.Done || third.Pub.Done {
			t.Errorf("%s is %s before %s, and %s after it", order[0].Action, outcomeOf(first), order[1].Action, outcomeOf(third))
		}
	}
}

func TestAfterARestartEachMoveSendsOnlyWhatTheStreamLacks(t *testing.T) {
	res := unconnected(t)
	table := res.Source.Tables[0]
	noError(t, res.Source.SetShape(table, &changes.Shape{Columns: []changes.Column{{Name: "id"}, {Name: "geom"}}, Key: []int{0}, Geometry: 1}))
	moves := func(p *Preparer) (rows []*inflight.Row) {
		p.Builder.LookUp = func(_ context.Context, batch []*lookup.Row) (int, error) {
			degrees := float64(batch[0].Geometry[0] - 'A')
			*batch[0].Feature = geometry.Feature{Status: geometry.StatusOK, JSON: fmt.Append(nil, degrees), Lon: degrees, HasPoint: true}
			return 1, nil
		}
		for i, key := range []string{"1", "2", "3", "4"} {
			c := changes.Change{Action: changes.Changed, Key: []byte(key), Old: textRow(key + " A"), New: textRow(key + " Z")}
			rows = append(rows, res.Pool.Row(inflight.ChangeRecord(table, c, committedAt(decoder.LSN(10+i)))))
		}
		prepare(t, p, rows...)
		return rows
	}

	before := moves(newPreparer(res))
	after := moves(restartedAfter(res, table.Stream, before[1].Pub.First, &before[1].Pub.Msg, before[2].Pub.First))
	for i, r := range after {
		lacksMessage := !r.Pub.Done && r.Pub.First == nil
		if r.Pub.Done != (i == 1) || r.HasLeft() != (i == 2) || lacksMessage {
			t.Errorf("move %d is %s, and its departure is stored: %t", i, outcomeOf(r), r.HasLeft())
		}
	}
}
