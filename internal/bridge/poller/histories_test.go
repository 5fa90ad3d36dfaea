package poller

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Two instances take turns. Their batches have any size, lose their commits, and meet a full stream. Then a third takes over with another mapping.
func TestDrawnInterruptionsRepeatNoRow(t *testing.T) {
	t.Parallel()
	mappings := []string{bySequence, byJSONPath, byTime, byDueTime}
	for seed := range testkit.Repeats(4, 16) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			dice := rand.New(rand.NewPCG(uint64(seed), 0))
			s := newStepped(t)
			instances := []*lead{s.open(mappings[seed%4]), s.open(mappings[seed%4])}
			want := map[string][]int{}
			insert := func(rows int) {
				for range rows {
					aggregate := strconv.Itoa(dice.IntN(3))
					want[aggregate] = append(want[aggregate], s.insert(aggregate, 1))
				}
			}

			for range 24 {
				insert(dice.IntN(5))
				p, limit := instances[dice.IntN(2)], []int{1, 3, 6, 100}[dice.IntN(4)]
				state, err := p.tables[0].Stream.Info(t.Context())
				s.must(err)
				s.limitStream(max(1, int(state.Messages)+[]int{0, 2, 100, 100}[dice.IntN(4)]))
				if dice.IntN(2) == 0 {
					s.lostBatch(p, limit)
				} else {
					s.batch(p, limit)
				}
			}

			s.limitStream(-1)
			insert(9)
			s.lostBatch(instances[0], 100)
			s.lostBatch(instances[1], 3)
			s.drain(s.open(mappings[(seed+1)%4]), 6)

			s.wantStored(want)
			if left := s.pending(); len(left) > 0 {
				t.Errorf("the rows %v are not marked", left)
			}
		})
	}
}

// A batch fills the memory, and is sent in parts. The poller knows that a row is too large, or learns that from the stream's refusal.
func TestDrawnRefusalsHoldTheirAggregatesInLaterParts(t *testing.T) {
	t.Parallel()
	for seed := range testkit.Repeats(2, 12) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			dice := rand.New(rand.NewPCG(uint64(seed), 0))
			s := newStepped(t)
			p := s.open(byJSONPath) // a batch then has the rows of all partitions
			p.budget.Limit = int64(700+dice.IntN(300)) << 10
			if seed%2 == 0 { // as if the limit was set after the poller had read it
				p.tables[0].Stream.MaxMsgSize = -1
			}

			want := map[string][]int{}
			stopped := map[string]bool{}
			for range 600 {
				aggregate := strconv.Itoa(dice.IntN(20))
				size := 1
				if dice.IntN(60) == 0 {
					size = 2000
					stopped[aggregate] = true
				}
				if n := s.insert(aggregate, size); !stopped[aggregate] {
					want[aggregate] = append(want[aggregate], n)
				}
			}

			s.drain(p, 1000)
			s.wantStored(want)
			if len(p.parked.rows) != len(stopped) {
				t.Errorf("%d rows are parked, want %d", len(p.parked.rows), len(stopped))
			}
		})
	}
}

// After an interruption, whole batches of rows come before the stored ones. After a failover, the marks of several batches are gone.
func TestStoredRowsAreFoundBeyondTheNextBatch(t *testing.T) {
	t.Parallel()
	for name, mapping := range map[string]string{"sequence": bySequence, "time": byTime} {
		t.Run(name, func(t *testing.T) {
			s := newStepped(t)
			p := s.open(mapping)
			for range 3 {
				s.insert("a", 1)
			}
			s.lostBatch(p, 100)
			s.exec("UPDATE outbox SET published_at = now() WHERE id = '1'")

			for range 3 {
				s.insert("a", 1)
			}
			s.exec("UPDATE outbox SET seq = seq - 100, created_at = created_at - interval '1 hour' WHERE seq > 3")
			s.drain(p, 1)
			s.wantStored(map[string][]int{"a": {1, 2, 3, 4, 5, 6}})

			for range 3 {
				s.insert("a", 1)
			}
			s.drain(p, 1)
			s.exec("UPDATE outbox SET published_at = NULL WHERE seq >= 7; DELETE FROM outbox WHERE seq = 9")
			s.drain(s.open(mapping), 1)
			s.wantStored(map[string][]int{"a": {1, 2, 3, 4, 5, 6, 7, 8, 9}})
		})
	}
}

func TestParkedRowsHoldTheirAggregatesUnderAnotherMapping(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	for _, aggregate := range []string{"a", "b", "c"} {
		s.insert(aggregate, 2000)
		s.insert(aggregate, 1)
	}
	old := s.open(bySequence)
	s.drain(old, 100)
	for _, entry := range old.parked.rows {
		action, asked := map[string]parking.Action{"a": parking.Retry, "b": parking.Discard}[entry.AggregateID]
		if asked {
			_, err := parking.Ask(t.Context(), s.conn, "app", action, []parking.Ref{entry.Ref()})
			s.must(err)
		}
	}
	s.exec("UPDATE outbox SET payload = json_build_object('key', key)")

	p := s.open(byJSONPath)
	s.insert("d", 1)
	s.drain(old, 100)
	s.wantStored(map[string][]int{})
	s.drain(p, 100)
	s.wantStored(map[string][]int{"d": {7}})

	_, err := p.chores.requests.carryOutRequests(t.Context())
	s.must(err)
	s.drain(p, 100)
	s.wantStored(map[string][]int{"a": {1, 2}, "b": {4}, "d": {7}})
}

func TestARowThatCommitsLateAmongSkippedPagesIsNotOvertaken(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	s.insert("parked", 2000)
	s.exec(`INSERT INTO outbox (id, event_type, payload) SELECT 'w' || n, 'e', '{"key": "parked"}' FROM generate_series(1, $1::int) n`, 2*pageRows+9)
	p := s.open(byJSONPath)
	s.batch(p, 10)
	s.drain(p, 10)

	var want []int
	for _, neighbour := range []int{pageRows + 9, 9} {
		late := s.insert("a", 1)
		s.exec("UPDATE outbox SET created_at = (SELECT created_at FROM outbox WHERE seq = $1) WHERE id = $2", neighbour, strconv.Itoa(late))
		want = append(want, late, s.insert("a", 1))
		s.drain(p, 10)
		s.wantStored(map[string][]int{"a": want})
	}
}

func TestARequestGoesOnWhereAFullStreamHasStoppedIt(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	for range 4 {
		s.insert("a", 1)
	}
	p := s.open(bySequence)
	s.drain(p, 100)

	r := &request{revision: 1000, Request: &parking.Request{Action: parking.Publish, Table: "public.outbox", Late: event.LateReplay, Run: "again"}}
	for _, m := range s.messages() {
		r.Keys = append(r.Keys, claimedKey(m))
	}
	s.exec("DELETE FROM outbox WHERE id = '3'")
	for _, limit := range []int{5, 5, -1} {
		s.limitStream(limit)
		_, done, err := p.chores.requests.carryOutRequest(t.Context(), r)
		if err != nil || done != (limit < 0) {
			t.Fatalf("with room for %d messages, the request is done: %t, %v", limit, done, err)
		}
	}

	s.wantStored(map[string][]int{"a": {1, 2, 3, 4, 1, 2, 4}})
	answer, _, err := parking.ReadAnswer(t.Context(), s.conn, "app", r.revision)
	if err != nil || len(answer.Refused) != 1 || answer.Refused[2] == "" {
		t.Errorf("the answer is %+v, %v; want only the third row refused", answer, err)
	}
}

// Only the second instance has published. The first learns of the lost message from the stream record.
func TestALossOfAnotherInstanceIsFoundAndAccepted(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	idle, busy := s.open(bySequence), s.open(bySequence)
	s.insert("a", 1)
	s.insert("b", 2000)
	s.drain(busy, 100)
	stream, err := s.conn.JetStream().Stream(t.Context(), "OUTBOX")
	s.must(err)
	s.must(stream.Purge(t.Context()))

	watched := idle.streams.byName["OUTBOX"]
	if err := watched.checkFully(t.Context(), idle.tables[0].Stream); !publish.IsLoss(err) {
		t.Fatalf("the check returns %v, want a loss", err)
	}

	lost, err := FindLostRecords(t.Context(), idle.res.Source, s.conn)
	s.must(err)
	s.must(lost.Remove(t.Context(), s.conn))
	s.must(watched.checkFully(t.Context(), idle.tables[0].Stream))
	s.must(idle.parked.load(t.Context()))
	if watched.lostUpTo() != 1 || len(idle.parked.rows) != 1 {
		t.Errorf("messages count as lost up to %d, and %d rows as parked; want 1 and 1", watched.lostUpTo(), len(idle.parked.rows))
	}
}

func TestAMappingIsReplacedOnlyAfterItsInstancesHaveStopped(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	s.insert("a", 1)
	waiting, running := s.open(byTime), s.open(bySequence)
	checkLater := func(p *lead, want bool, when string) {
		outbox := p.tables[0]
		outbox.checkedAt, outbox.askedAt = time.Time{}, time.Now().Add(-time.Hour)
		if err := outbox.negotiate(t.Context(), p.chores.replaceMapping); err != nil || outbox.agreed != want {
			t.Fatalf("%s: agreed is %t, %v", when, outbox.agreed, err)
		}
	}

	checkLater(waiting, false, "at the question")
	checkLater(running, true, "at the answer")
	checkLater(waiting, false, "after the answer")

	_, _, err := running.tables[0].takeLocks(t.Context(), beginByIndex, outboxsql.ClaimFirst("public.outbox", []int32{7}, 1))
	s.must(err)
	checkLater(waiting, false, "during a batch")

	_, err = running.db.Exec(t.Context(), "rollback")
	s.must(err)
	checkLater(waiting, true, "without an answer")
}

func TestADiscardSparesRowsThatTheOperatorHasNotSeen(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	s.insert("a", 2000)
	p := s.open(bySequence)
	s.drain(p, 100)
	entry := func() *parking.Row { return slices.Collect(maps.Values(p.parked.rows))[0] }
	ask := func(action parking.Action, seen *parking.Row, want parking.State) {
		t.Helper()
		_, _, err := p.chores.requests.carryOutRequest(t.Context(), &request{&parking.Request{Action: action, Rows: []parking.Ref{seen.Ref()}}, seen.Revision})
		s.must(err)
		s.must(p.parked.load(t.Context()))
		if len(p.parked.rows) != 1 || entry().State != want {
			t.Fatalf("after %s, the row is not %s", action, want)
		}
	}

	first := entry()
	ask(parking.Retry, first, parking.Waiting)
	ask(parking.Discard, entry(), parking.Waiting)
	s.drain(p, 100)
	ask(parking.Discard, first, parking.Parked)
	ask(parking.Discard, entry(), parking.Discarded)

	s.exec("UPDATE outbox SET seq = 2, payload = '{}'") // a new event with the same id
	ask(parking.Forget, entry(), parking.Discarded)
	s.drain(p, 100)
	s.wantStored(map[string][]int{"a": {1}})
}
