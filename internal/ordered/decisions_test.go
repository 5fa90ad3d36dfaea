package ordered

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestWhenARowMayJoinABatch(t *testing.T) {
	stream := &publish.Stream{}
	p := New(nil, "inbox", Options{})
	for _, c := range []struct {
		name   string
		change func(*Row)
		want   bool
	}{
		{"a new row may", func(*Row) {}, true},
		{"a row at the size limit may", func(r *Row) { r.Size = maxBatchedRow }, true},
		{"a larger row goes alone", func(r *Row) { r.Size = maxBatchedRow + 1 }, false},
		{"a row of another stream stays out", func(r *Row) { r.Stream = &publish.Stream{} }, false},
		{"a row far ahead leaves room for older ones", func(r *Row) { r.ord = 1 << 20 }, false},
		{"a row with two messages goes alone", func(r *Row) { r.First = &event.Message{} }, false},
		{"a row out of order goes alone", func(r *Row) { r.OutOfOrder = true }, false},
		{"a row that was sent before goes alone", func(r *Row) { r.Sent = time.Unix(1, 0) }, false},
	} {
		r := &Row{Row: publish.Row{Stream: stream}}
		c.change(r)
		if got := p.canBatch(r, stream); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

func TestWhenTheOldestRowMayBePassed(t *testing.T) {
	p := New(nil, "inbox", Options{})
	healthy := &streamAcks{}
	refusing := &streamAcks{destination: destination{inFlight: 1, window: window{reason: publish.ReasonStreamFull}}}
	for _, c := range []struct {
		name   string
		oldest *Row
		by     *streamAcks
		want   bool
	}{
		{"there is no row to pass", nil, healthy, false},
		{"a row of a healthy stream is waited for", &Row{acks: healthy}, refusing, false},
		{"a refusing stream does not stop another", &Row{acks: refusing}, healthy, true},
		{"a refusing stream does not pass itself", &Row{acks: refusing}, refusing, false},
		{"a row without a consumer stops no other", &Row{acks: healthy, queue: &aggregateQueue{in: &p.noConsumer}}, healthy, true},
	} {
		if got := p.waitsForOthers(c.oldest, c.by); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}
