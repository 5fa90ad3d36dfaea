package poller

import (
	"errors"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/publish"
)

// The stream had 5000 messages at the start, and the bucket had no records.
func TestFromWhereTheStreamIsSearchedAfterTheBucketWasLost(t *testing.T) {
	for end, want := range map[uint64]uint64{5000: 4700, 25_000: 4700, 25_001: noneSent} {
		p, b := batchOf(&row{})
		p.res.Config.Poll.Batch = 100
		p.sender.streams = &Streams{byName: map[string]*watchedStream{"S": {lacksRecord: true, firstEnd: new(uint64(5000))}}}
		if got := p.sender.unrecordedFrom(b, end); got != want {
			t.Errorf("the stream ends at %d, and is read after %d", end, got)
		}
	}
}

func TestRequestedRowsWithAStaleSearchHaveAnUnknownOutcome(t *testing.T) {
	p, _ := batchOf()
	if err := p.sender.lookUpAgain(t.Context()); !errors.Is(err, errUnknownOutcome) {
		t.Errorf("got %v", err)
	}
}

// The stream was empty when the search began, half a duplicate window ago. The messages of an interrupted batch have arrived since.
func TestASlowSearchIsRepeatedWhileMessagesMayArrive(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	p := s.open(bySequence)
	s.insert("a", 1)
	s.insert("a", 1)
	s.lostBatch(p, 100)

	for quietFor, want := range map[time.Duration]bool{time.Minute: true, 2 * time.Hour: false} {
		b := s.beginBatchByHand(p)
		b.lookedUp = time.Now().Add(-30 * time.Minute)
		b.quietSince = b.lookedUp.Add(-quietFor)
		p.sender.free(b.rows[:1]) // as if it was sent already

		_, err := p.sender.readTail(t.Context(), b, 0, publish.State{})
		s.must(err)
		if found := b.rows[1].message != nil; found != want {
			t.Errorf("no message has come for %v, and the stream is read again: %t", quietFor, found)
		}
		s.must(p.db.rollback(t.Context()))
	}
}

func TestNoAtomicBatchFollowsSoonAfterARefusal(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	p := s.open(bySequence)
	for refusedAt, want := range map[time.Time]bool{time.Now().Add(time.Hour): true, time.Now().Add(-time.Hour): false} {
		p.tables[0].refusedAt = refusedAt
		s.insert("a", 1)
		s.batch(p, 100)
		if p.sender.single != want {
			t.Errorf("after a refusal at %v, messages are sent singly: %t", refusedAt, p.sender.single)
		}
	}
}
