package ordered

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// pacedServer stores all that it has received, in a time that depends on how it was sent, and then answers all at once.
type pacedServer struct {
	*batchPublisher
	single, batched  time.Duration // for each row
	sync             time.Duration // each single message takes one, and each batch three
	noise            *rand.Rand    // unless nil, times vary by half, and the server is sometimes held up
	added, inBatches int
	bulk             bool
	longest          time.Duration  // that the server took for what it had received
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
			r.Bulk = s.bulk
			s.Add(r, s.now)
		}
		s.Covered(s.Progress().FinishedRows, s.now)
		if err := s.Tick(s.now); err != nil || len(s.sent) == 0 {
			s.t.Fatalf("nothing is sent while %d rows wait: %v", s.Waiting(), err)
		}
		took := s.work()
		s.longest = max(s.longest, took)
		s.now = s.now.Add(took)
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

// work returns the time for the messages that were sent.
func (s *pacedServer) work() (took time.Duration) {
	staged := false
	for _, m := range s.sent {
		switch {
		case m.Reply == "":
			took, s.inBatches = took+s.batched, s.inBatches+1
		case staged:
			took += s.batched + 3*s.sync
		default:
			took += s.single + s.sync
		}
		staged = m.Reply == ""
	}
	if s.noise == nil {
		return took
	}
	if s.noise.Float64() < 2*took.Seconds() {
		took += 40 * time.Millisecond
	}
	return time.Duration(float64(took) * (0.5 + s.noise.Float64()))
}

func TestABacklogTakesAboutTheTimeOfTheFasterWay(t *testing.T) {
	const µs, rows = time.Microsecond, 60_000
	for n, sync := range []time.Duration{0, 20 * µs, 50 * µs, 130 * µs, 1000 * µs, 10_000 * µs} {
		for seed, slowness := range []time.Duration{1, 1, 4} { // of the processor
			if !testkit.IsLong() && (seed != 1 || n%2 == 1) {
				continue
			}
			aggregates := []int{10_000, 100, 10_000}[seed]
			t.Run(fmt.Sprint(sync, "/", seed), func(t *testing.T) {
				s := newPacedServer(t, 13*µs*slowness, 20*µs*slowness)
				if s.sync = sync; seed > 0 {
					s.noise = rand.New(rand.NewPCG(uint64(seed), uint64(sync)))
				}
				began, best := s.now, rows*min(s.single+sync, s.batched+3*sync/maxBatch)
				best += 2 * minSingles * sync // before the backlog shows, and in one singles phase
				share := s.drain(rows, aggregates)
				if took := s.now.Sub(began); took > best*4/3 {
					t.Errorf("it took %v instead of %v, with %.2f of the rows in batches", took, best, share)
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

func TestBatchesFollowTheSettingOfTheServer(t *testing.T) {
	s := newPacedServer(t, 15*time.Microsecond, 30*time.Microsecond)
	s.drain(20_000, 10_000)
	s.sync = 200 * time.Microsecond
	if share := s.drain(50_000, 10_000); share < 0.8 {
		t.Errorf("with syncs, %.2f of the rows came in batches", share)
	}
	s.sync = 0
	s.drain(100_000, 10_000)
	if share := s.drain(50_000, 10_000); share > 0.1 {
		t.Errorf("without syncs, %.2f of the rows came in batches", share)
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

func TestACopyLeavesAShortQueueInTheServer(t *testing.T) {
	for _, each := range []time.Duration{10 * time.Microsecond, 30 * time.Microsecond} {
		s := newPacedServer(t, each, each*3/2)
		s.bulk = true
		s.drain(60_000, 60_000)
		if s.longest > 45*time.Millisecond {
			t.Errorf("at %v a row, an event could wait for %v", each, s.longest)
		}
	}
}
