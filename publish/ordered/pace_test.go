package ordered

import (
	"fmt"
	"strconv"
	"testing"
	"time"
)

// pacedServer stores all that it has received, in a time that depends on how it was sent, and then answers all at once.
type pacedServer struct {
	*batchPublisher
	single, batched  time.Duration // for each row
	added, inBatches int
	last             map[string]int // by aggregate
	aggregateOf      map[string]string
}

func newPacedServer(t *testing.T, single, batched time.Duration) *pacedServer {
	s := &pacedServer{batchPublisher: newBatchPublisher(t, Options{}), single: single, batched: batched, last: map[string]int{}, aggregateOf: map[string]string{}}
	s.stream.Replicas = 1
	s.Publisher.tracker.acksOf(s.stream).pace.replicated = false
	return s
}

// drain keeps a backlog of rows waiting until some are stored, and returns the share of those that came in batches.
func (s *pacedServer) drain(rows, aggregates int) float64 {
	s.t.Helper()
	number, from, before := map[string]int{}, s.seq, s.inBatches
	for end := s.added + rows; s.added < end || !s.Idle(); {
		for ; s.added < end && s.Waiting() < 4096; s.added++ {
			r := s.row("a"+strconv.Itoa(s.added%aggregates), s.added+1)
			number[r.Msg.ID], s.aggregateOf[r.Msg.ID] = s.added+1, string(r.Aggregate)
			s.Add(r, s.now)
		}
		s.Covered(s.Progress().FinishedRows, s.now)
		if err := s.Tick(s.now); err != nil || len(s.sent) == 0 {
			s.t.Fatalf("nothing is sent while %d rows wait: %v", s.Waiting(), err)
		}
		for _, m := range s.sent {
			if m.Reply != "" {
				s.now = s.now.Add(s.single)
			} else {
				s.now, s.inBatches = s.now.Add(s.batched), s.inBatches+1
			}
		}
		for _, id := range s.ackAll() {
			if a := s.aggregateOf[id]; number[id] <= s.last[a] {
				s.t.Fatalf("row %d of %s follows row %d", number[id], a, s.last[a])
			}
			s.last[s.aggregateOf[id]] = number[id]
		}
	}
	if s.seq-from != rows {
		s.t.Fatalf("%d messages for %d rows", s.seq-from, rows)
	}
	return float64(s.inBatches-before) / float64(rows)
}

func TestRowsAreBatchedWhereThatIsFaster(t *testing.T) {
	const µs = time.Microsecond
	for name, c := range map[string]struct {
		single, batched time.Duration
		batches         bool
	}{
		"sync":         {220 * µs, 30 * µs, true},
		"slow sync":    {4000 * µs, 35 * µs, true},
		"no sync":      {15 * µs, 30 * µs, false},
		"busy machine": {60 * µs, 100 * µs, false},
		"large rows":   {200 * µs, 400 * µs, false},
	} {
		for _, aggregates := range []int{100, 10000} {
			t.Run(fmt.Sprint(name, "/", aggregates), func(t *testing.T) {
				share := newPacedServer(t, c.single, c.batched).drain(100_000, aggregates)
				if c.batches && share < 0.95 || !c.batches && share > 0.25 {
					t.Errorf("%.2f of the rows came in batches", share)
				}
			})
		}
	}
}

func TestABacklogForReplicasIsBatched(t *testing.T) {
	s := newPacedServer(t, 30*time.Microsecond, 25*time.Microsecond)
	s.batchPublisher = newBatchPublisher(t, Options{}) // its stream has three
	if share := s.drain(200, 10_000); share != 0 {
		t.Errorf("without a backlog, %.2f of the rows came in batches", share)
	}
	if share := s.drain(20_000, 10_000); share < 0.95 {
		t.Errorf("%.2f of the rows came in batches", share)
	}
}

// On a busy machine, a server that does not sync is as slow as one that does, for a fifth of a second and more.
func TestABusySpellBeginsNoBatches(t *testing.T) {
	s := newPacedServer(t, 25*time.Microsecond, 35*time.Microsecond)
	s.drain(10_000, 10_000)
	s.single = 200 * time.Microsecond
	if share := s.drain(20_000, 10_000); share != 0 {
		t.Errorf("%.2f of the rows came in batches", share)
	}
	s.now = s.now.Add(longestPeriod) // the stream may have moved to a server that syncs
	if share := s.drain(100_000, 10_000); share < 0.9 {
		t.Errorf("%.2f of the rows came in batches", share)
	}
}

// A server that has just started is slow for a while, before any quick round.
func TestASlowStartBeginsNoBatches(t *testing.T) {
	s := newPacedServer(t, 120*time.Microsecond, 35*time.Microsecond)
	first := s.drain(5_000, 10_000)
	s.single = 25 * time.Microsecond
	if then := s.drain(20_000, 10_000); first != 0 || then != 0 {
		t.Errorf("%.2f of the first rows came in batches, and %.2f of the others", first, then)
	}
}

func TestAServerWithFastSyncsGetsBatchesToo(t *testing.T) {
	s := newPacedServer(t, 110*time.Microsecond, 30*time.Microsecond)
	s.drain(20_000, 10_000)
	if share := s.drain(10_000, 10_000); share < 0.9 {
		t.Errorf("%.2f of the rows came in batches", share)
	}
}

func TestBatchesEndWhenTheStreamStopsSyncing(t *testing.T) {
	s := newPacedServer(t, 220*time.Microsecond, 30*time.Microsecond)
	s.drain(20_000, 10_000)
	s.single, s.now = 15*time.Microsecond, s.now.Add(longestPeriod)
	if share := s.drain(50_000, 10_000); share > 0.1 {
		t.Errorf("%.2f of the rows came in batches", share)
	}
}

func TestLoneRowNeverWaitsForABatch(t *testing.T) {
	s := newPacedServer(t, 220*time.Microsecond, 30*time.Microsecond)
	if share := s.drain(20_000, 10_000); share < 0.9 {
		t.Fatalf("%.2f of the rows came in batches", share)
	}
	s.add("lone", s.added+1, s.added+1)
	s.add("another", s.added+2, s.added+2)
	if err := s.Tick(s.now); err != nil || len(s.sent) != 2 || s.sent[0].Reply == "" {
		t.Errorf("%d messages are sent: %v", len(s.sent), err)
	}
}

func TestStreamWithoutBatchesGetsNoneHoweverSlow(t *testing.T) {
	s := newPacedServer(t, 220*time.Microsecond, 30*time.Microsecond)
	s.stream.AtomicBatches = false
	if share := s.drain(20_000, 100); share != 0 {
		t.Errorf("%.2f of the rows came in batches", share)
	}
}

func TestRowsPassBulkRowsOfOtherAggregates(t *testing.T) {
	b := newBatchPublisher(t, Options{MaxInFlight: 1})
	for n, aggregate := range []string{"a", "b", "c", "c", "d"} {
		r := b.row(aggregate, n+1)
		r.Bulk = n < 3
		b.Add(r, b.now)
	}
	if b.Ready() != 1 || b.ReadyBulk() != 2 {
		t.Errorf("%d rows are ready, and %d bulk rows", b.Ready(), b.ReadyBulk())
	}
	var order []string
	for !b.Idle() {
		order = append(order, b.ackAll()...)
	}
	want := []string{b.row("a", 1).Msg.ID, b.row("d", 5).Msg.ID, b.row("b", 2).Msg.ID, b.row("c", 3).Msg.ID, b.row("c", 4).Msg.ID}
	if fmt.Sprint(order) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", order, want)
	}
}

func TestRowsThatFitNoBatchDoNotWaitForOne(t *testing.T) {
	s := newPacedServer(t, 220*time.Microsecond, 30*time.Microsecond)
	s.drain(20_000, 10_000)
	for n := range 100 {
		r := s.row("large"+strconv.Itoa(n), s.added+1+n)
		r.Size = maxBatchedRow + 1
		s.Add(r, s.now)
	}
	if err := s.Tick(s.now); err != nil || len(s.sent) != 100 {
		t.Errorf("%d messages are sent: %v", len(s.sent), err)
	}
}
