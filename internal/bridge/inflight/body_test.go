package inflight

import (
	"bytes"
	"testing"
)

func TestAMessageKeepsItsBodyWhileOtherRowsComeAndGo(t *testing.T) {
	p := newPiers(t, true, true)
	p.builder.Parks = true
	build := func(row string) *Row {
		r, _ := p.build(t, ChangeRecord(p.outbox, p.reader.Read(pierChange("I", "", row))[0], pierOrigin))
		return r
	}

	waiting := build("1 a berlin")
	want := bytes.Clone(waiting.Pub.Msg.Body)
	for range 10 {
		r := build("2 b zero")
		if body := r.Pub.Msg.Body; !bytes.Contains(body, []byte(`"coordinates":[0,0]`)) || r.Memory() < rowOverhead+int64(cap(body)) {
			t.Fatalf("a row of %d bytes has the body %s", r.Memory(), body)
		}
		p.pool.Put(r)
		if r.Pub.Msg.Body != nil {
			t.Fatal("a finished row keeps the buffer that it has returned")
		}
	}
	if !bytes.Equal(waiting.Pub.Msg.Body, want) {
		t.Errorf("got %s, want %s", waiting.Pub.Msg.Body, want)
	}
}
