package repair_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// usableSlot is true of the source's row in pg_replication_slots if the slot is fully created, and not lost.
const usableSlot = "slot_name = 'tidegate' AND confirmed_flush_lsn IS NOT NULL AND wal_status <> 'lost'"

type appOutbox struct {
	table      string
	keepsNoRow bool // rows: deleted
}

func (o appOutbox) keepsRows() bool { return !o.keepsNoRow }

// deletingApp writes rows all the time, and deletes some of them at once. It records every event that it commits. Its sessions have
// overlapping transactions, but each has aggregates of its own.
type deletingApp struct {
	outboxes  []appOutbox
	sessions  []*appSession
	incidents atomic.Int64
	slotOnly  atomic.Int64 // how many deleted rows a usable slot has got

	quit    context.CancelFunc
	writing sync.WaitGroup
}

type appSession struct {
	number int

	mu      sync.Mutex // held during a transaction
	conn    *pgx.Conn
	written []appEvent
	err     error
}

type appEvent struct {
	committedEvent
	incidents int64 // before its transaction began
}

const (
	appSessions   = 3
	appAggregates = 4 // of a session, in each outbox
	appPace       = 40 * time.Millisecond
)

func startDeletingApp(t testing.TB, url string, outboxes []appOutbox, seed uint64) *deletingApp {
	ctx, quit := context.WithCancel(context.Background())
	a := &deletingApp{outboxes: outboxes, quit: quit}
	for number := range appSessions {
		s, random := &appSession{number: number, conn: testkit.Connect(t, url)}, rand.New(rand.NewPCG(seed, uint64(number)))
		a.sessions = append(a.sessions, s)
		a.writing.Go(func() {
			for tick := time.Tick(appPace); ctx.Err() == nil && s.err == nil; <-tick {
				s.err = a.writeOne(s, random, tick)
			}
		})
	}
	t.Cleanup(func() { a.stop(t) })
	return a
}

// writeOne commits a row in a transaction that stays open for a tick. It keeps the row, or deletes it before or after the commit.
func (a *deletingApp) writeOne(s *appSession, random *rand.Rand, tick <-chan time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, o := context.Background(), a.outboxes[random.IntN(len(a.outboxes))]
	deletes, beforeCommit := random.IntN(3) == 0 || o.keepsNoRow, random.IntN(2) == 0

	if _, err := s.conn.Exec(ctx, "BEGIN"); err != nil {
		return err
	}
	if err := a.insert(s, o, random.IntN(appAggregates), 1); err != nil {
		return err
	}
	<-tick

	e, end := &s.written[len(s.written)-1], "COMMIT"
	switch remove := fmt.Sprintf("DELETE FROM %s WHERE id = '%s'", o.table, e.id); {
	case deletes && beforeCommit:
		end = remove + "; COMMIT"
	case deletes:
		end = "COMMIT; " + remove
	}
	_, err := s.conn.Exec(ctx, end)
	if e.deleted = deletes; e.deleted && e.inSlot {
		a.slotOnly.Add(1)
	}
	return err
}

// insert writes rows, and records them. It reads the slot before the commit, so a slot that is usable then gets them.
// The rows are large, so that only a small part of a copy fits into the bridge's budget.
func (a *deletingApp) insert(s *appSession, o appOutbox, first, rows int) error {
	const insert = `WITH new AS (INSERT INTO %s (aggregate_type, aggregate_id, event_type, payload)
			SELECT 'order', $1::int || '-' || ($2::int + n) %% $3::int, 'e', to_jsonb(repeat('x', 6000)) FROM generate_series(1, $4::int) n RETURNING id, aggregate_id, seq)
		SELECT id::text, aggregate_id, EXISTS (SELECT FROM pg_replication_slots WHERE %s) FROM new ORDER BY seq`
	e := appEvent{incidents: a.incidents.Load()}
	e.table = "public." + o.table
	result, _ := s.conn.Query(context.Background(), fmt.Sprintf(insert, o.table, usableSlot), s.number, first, appAggregates, rows)
	_, err := pgx.ForEachRow(result, []any{&e.id, &e.aggregate, &e.inSlot}, func() error {
		s.written = append(s.written, e)
		return nil
	})
	return err
}

// writeMany commits about so many rows to the chosen outboxes, and keeps them.
func (a *deletingApp) writeMany(t testing.TB, rows int, chooses func(appOutbox) bool) {
	t.Helper()
	chosen := slices.DeleteFunc(slices.Clone(a.outboxes), func(o appOutbox) bool { return !chooses(o) })
	for _, s := range a.sessions {
		for _, o := range chosen {
			s.mu.Lock()
			err := a.insert(s, o, 0, rows/len(chosen)/len(a.sessions))
			s.mu.Unlock()
			if err != nil {
				t.Fatal(err)
			}
		}
	}
}

// noteIncident records that the slot may no longer have the events so far, because it was lost or has confirmed them.
func (a *deletingApp) noteIncident() { a.incidents.Add(1) }

// awaitSlotOnlyEvents waits until a usable slot has got more events whose rows are deleted.
func (a *deletingApp) awaitSlotOnlyEvents(t testing.TB) {
	t.Helper()
	enough := a.slotOnly.Load() + appSessions + 1 // one of them has begun after this call
	testkit.Eventually(t, time.Minute, func() bool { return a.slotOnly.Load() >= enough }, "the application deletes rows that a usable slot has")
}

// stop ends the writing after the open transactions. It may be called repeatedly.
func (a *deletingApp) stop(t testing.TB) {
	t.Helper()
	a.quit()
	a.writing.Wait()
	var err error
	for _, s := range a.sessions {
		err, s.err = errors.Join(err, s.err), nil
	}
	if err != nil {
		t.Fatalf("the application cannot write: %v", err)
	}
}

// events returns what the stopped application has committed. The events of an aggregate are in commit order.
func (a *deletingApp) events() (all []committedEvent) {
	for _, s := range a.sessions {
		for _, e := range s.written {
			e.inSlot = e.inSlot && e.incidents == a.incidents.Load()
			all = append(all, e.committedEvent)
		}
	}
	return all
}
