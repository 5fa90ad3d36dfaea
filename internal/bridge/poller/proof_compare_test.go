package poller

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestWhichStoredMessageIsARowsOwn(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	s.insert("a", 10)
	c, ctx := s.open(bySequence), t.Context()
	r, unpublishable := s.dueRows(c)[0], s.dueRows(c)[0]
	s.batch(c, 100)
	stored := s.messages()[0]

	// The departure differs from the event only in its id.
	header := maps.Clone(stored.Header)
	header.Set(event.HeaderMsgID, stored.MsgID()+event.LeftMark)
	_, err := s.conn.JetStream().PublishMsg(ctx, &nats.Msg{Subject: stored.Subject, Header: header, Data: stored.Data})
	s.must(err)
	departure := s.messages()[1]

	otherHeader := func(own *publish.Row) {
		own.Msg.Headers = append(own.Msg.Headers, event.Header{Name: "Tenant", Value: "x"})
	}
	for name, want := range map[string]struct {
		change func(own *publish.Row)
		m      *publish.Message
		is     string
	}{
		"its event":                             {func(*publish.Row) {}, stored, "its event"},
		"its departure":                         {func(own *publish.Row) { own.First = new(own.Msg) }, departure, "its departure"},
		"a departure, but it has not moved":     {func(*publish.Row) {}, departure, "ignored"},
		"it has no message to compare":          {func(own *publish.Row) { own.Msg.Headers = nil }, stored, "ignored"},
		"another mapping":                       {otherHeader, stored, "its event"},
		"another mapping and body":              {func(own *publish.Row) { otherHeader(own); own.Msg.Body = nil }, stored, "another event"},
		"another mapping, and a looked-up body": {func(own *publish.Row) { otherHeader(own); own.Msg.Body, own.Varies = nil, true }, stored, "its event"},
	} {
		own := r.Pub.Row
		own.Msg.Headers = slices.Clone(own.Msg.Headers)
		want.change(&own)

		var result row
		s.must(result.compare(ctx, s.conn, &own, []*publish.Message{want.m}))
		if got := comparisonOf(&result); got != want.is {
			t.Errorf("%s: the message is %s, want %s", name, got, want.is)
		}
	}

	// The message is purged after the batch has read its headers.
	handle, err := s.conn.JetStream().Stream(ctx, "OUTBOX")
	s.must(err)
	s.must(handle.Purge(ctx))
	s.must(r.compare(ctx, s.conn, &r.Pub.Row, []*publish.Message{stored}))
	if r.message != nil {
		t.Error("a purged message shows that the row is stored")
	}
	r.Pub.Varies = true
	if same, err := isRemapped(ctx, s.conn, &r.Pub.Row, stored); same || err != nil {
		t.Errorf("a purged message is the row's under another mapping: %t, %v", same, err)
	}

	// A row that will not be sent is not compared.
	unpublishable.Unpublishable = errors.New("refused")
	for name, skipped := range map[string]*row{"finished": {Row: r.Row, finished: true}, "unpublishable": unpublishable, "freed": {}} {
		s.must(c.sender.matchMessages(ctx, c.tables[0], []*row{skipped}, claims{"1": {stored}}))
		if got := comparisonOf(skipped); got != "ignored" {
			t.Errorf("for a row that is %s, the message is %s", name, got)
		}
	}
}

func comparisonOf(r *row) string {
	switch {
	case r.reused:
		return "another event"
	case r.message != nil:
		return "its event"
	case r.departure != nil:
		return "its departure"
	}
	return "ignored"
}

// A repair is sent whatever has become of the rows before it.
func TestALateMessageDoesNotProveEarlierRows(t *testing.T) {
	for late, proves := range map[string]bool{"": true, event.LateRepair: false} {
		later := &publish.Message{Seq: 5, Header: nats.Header{event.HeaderLate: {late}}}
		w, b := batchOf(&row{id: 1}, &row{id: 2, message: later})
		var interrupted batchRecord
		interrupted.cover(0, b.read[0])
		w.records.known = map[string]savedRecord{w.records.key(b.table, 0): {batchRecord: batchRecord{Seen: interrupted.IDs}}}
		w.sender.streams = &Streams{byName: map[string]*watchedStream{"S": {}}}
		if err := w.sender.classifyOvertaken(t.Context(), b); err != nil || b.rows[0].removed != proves {
			t.Errorf("after a message with Late %q, the row counts as stored: %t, %v", late, b.rows[0].removed, err)
		}
	}
}
