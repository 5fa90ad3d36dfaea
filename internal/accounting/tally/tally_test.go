package tally_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/tally"
)

const table = "public.outbox"

// history is a bridge whose rounds never see the hidden rows, and see some others only a round later.
type history struct {
	tally.Tally
	random   *rand.Rand
	position tally.Position
	seq, xid uint64
	// next holds the rows that the next round finds, and later those that become visible while it waits.
	next, later     []uint64
	hidden, counted int64
}

func (h *history) store() {
	for range h.random.IntN(6) {
		h.seq += 1 + h.random.Uint64N(3)
		h.xid += h.random.Uint64N(1 << 22)
		h.Stored(table, &event.Event{XID: uint32(h.xid)}, h.seq)
		switch h.random.IntN(5) {
		case 0:
			h.hidden++
		case 1:
			h.later = append(h.later, h.seq)
		default:
			h.next = append(h.next, h.seq)
		}
	}
}

// round calls during where rows may be stored.
func (h *history) round(during func(), fails bool) {
	h.CloseBatches()
	h.Follow(table, h.position)
	during()
	if fails {
		return
	}
	half := len(h.next) / 2
	h.Found(table, h.next[:half])
	h.position.After += "."
	h.Saved(table, h.position, false)
	h.Found(table, h.next[half:])
	h.next, h.later = h.later, nil
	during()
	h.counted += h.Shortfall(table, false)
	h.position = tally.Position{XID: h.xid, At: h.position.At + 1}
	h.Saved(table, h.position, true)
}

func TestTheCountIsALowerBoundAndBecomesExact(t *testing.T) {
	for seed := range uint64(100) {
		h := &history{random: rand.New(rand.NewPCG(seed, 1))}
		h.Follow(table, h.position)
		hasRival := seed%2 == 1
		for range 600 { // transaction ids wrap around
			h.store()
			if hasRival && h.random.IntN(10) == 0 { // another instance compares rows that this one has stored
				h.next = nil
				h.position.At++
			}
			h.round(h.store, h.random.IntN(4) == 0)
			if h.counted > h.hidden {
				t.Fatalf("seed %d: %d rows are counted, and only %d were not compared", seed, h.counted, h.hidden)
			}
		}
		for range 3 {
			h.round(func() {}, false)
		}
		if !hasRival && h.counted != h.hidden {
			t.Fatalf("seed %d: %d rows are counted, want %d", seed, h.counted, h.hidden)
		}
	}
}

func TestRowsOfOlderTransactionsAndDeferredRowsDoNotCount(t *testing.T) {
	var counts tally.Tally
	at := tally.Position{XID: 1<<32 + 5}
	counts.Follow(table, at)
	now := time.Unix(1000, 0)
	for seq, e := range []event.Event{{XID: 1<<32 - 1}, {XID: 4}, {XID: 5}, {XID: 6, CommittedAt: now, CreatedAt: now.Add(time.Hour)}} {
		counts.Stored(table, &e, uint64(seq+1))
	}
	counts.CloseBatches()
	counts.Saved(table, at, true)
	if all, undeferred := counts.Shortfall(table, false), counts.Shortfall(table, true); all != 2 || undeferred != 1 {
		t.Errorf("%d rows are counted, and %d without the deferred ones; want 2 and 1", all, undeferred)
	}
}

func TestRowsAreFoundWhicheverWasAcknowledgedFirst(t *testing.T) {
	var counts tally.Tally
	counts.Follow(table, tally.Position{})
	for _, seq := range []uint64{7, 5, 6} {
		counts.Stored(table, &event.Event{}, seq)
	}
	counts.CloseBatches()
	counts.Saved(table, tally.Position{}, true)
	counts.Found(table, []uint64{5, 7})
	if got := counts.Shortfall(table, false); got != 1 {
		t.Errorf("%d rows were not compared, want 1", got)
	}
}
