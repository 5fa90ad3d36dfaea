package poller

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

func TestRowsWithoutAConsumerWaitWithinBounds(t *testing.T) {
	t.Parallel()
	s := &stepped{T: t, conn: connectWithBucket(t)}
	_, err := s.conn.JetStream().CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Retention: jetstream.InterestPolicy})
	s.must(err)
	r := &row{}
	_, b := batchOf(r)
	b.Stream, err = s.conn.OpenStream(t.Context(), "S", []string{"s"})
	s.must(err)
	_, err = b.Stream.ReadInterest(t.Context())
	s.must(err)
	r.Pub.Msg.Subject = "s"

	for r.aggregate = range maxUnkept + 1 {
		since := time.Now().Add(time.Hour)
		if r.aggregate == 0 {
			since = time.Now().Add(-2 * rereadUnkept)
		}
		if !b.holdUnkept(r, since) {
			t.Fatalf("the row of aggregate %d is published, and the stream drops it", r.aggregate)
		}
	}
	if len(b.unkept) != maxUnkept {
		t.Errorf("%d aggregates are left out", len(b.unkept))
	}

	b.releaseUnkept()
	if _, waits := b.unkept[0]; waits || len(b.unkept) != maxUnkept-1 {
		t.Errorf("the old row still waits: %t, of %d rows", waits, len(b.unkept))
	}
}
