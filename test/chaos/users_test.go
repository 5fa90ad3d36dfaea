package chaos_test

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The stream's max_msg_size is set and lifted in turn. An event of type large exceeds it, and is retried until it is published.
// A hopeless one has an invalid header, and is discarded.
const (
	lowLimit, noLimit = 2 << 10, -1
	large, hopeless   = "large", "hopeless"
)

// every repeats a step, which may fail during a fault, until the returned function is called or the test ends.
func (s *system) every(interval time.Duration, do func(context.Context)) (end func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			bounded, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
			do(bounded)
			cancel()
			select {
			case <-ctx.Done():
			case <-time.After(interval):
			}
		}
	})
	end = func() { cancel(); running.Wait() }
	s.t.Cleanup(end)
	return end
}

func (s *system) pool() *pgxpool.Pool {
	pool, err := pgxpool.New(context.Background(), s.URL)
	s.check(err)
	s.t.Cleanup(pool.Close)
	return pool
}

func (s *system) limitMessages(ctx context.Context, name string, size int32) error {
	stream, err := s.JS.Stream(ctx, name)
	if err == nil {
		c := stream.CachedInfo().Config
		c.MaxMsgSize = size
		s.editing.Lock()
		defer s.editing.Unlock()
		_, err = s.JS.UpdateStream(ctx, c)
	}
	return err
}

// writePoison writes the events of a few aggregates, some of which cannot be published.
func (s *system) writePoison() (end func()) {
	testkit.Eventually(s.t, patience, func() bool { return s.limitMessages(s.t.Context(), env.Stream, lowLimit) == nil }, "the stream is limited")
	pool, random, n := s.pool(), rand.New(rand.NewPCG(s.seed, 1)), 0
	return s.every(50*time.Millisecond, func(ctx context.Context) {
		kind, size, headers := "changed", 1, "{}"
		switch n++; n % 30 {
		case 1:
			kind, headers = hopeless, `{"no name": ""}`
		case 2, 17:
			kind, size = large, lowLimit
		}
		if n%300 == 2 {
			size = 900_000 // in base64, more than a leaf node passes
		}
		pool.Exec(ctx, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers) VALUES ('order', $1, $2, to_jsonb(repeat('x', $3)), $4)`,
			fmt.Sprint("poison", random.IntN(12)), kind, size, headers)
	})
}

// operator counts the rows whose retry or discard was requested.
type operator struct{ retries, discards atomic.Int64 }

func (s *system) connectOperator() *publish.Conn {
	conn, err := publish.Connect(s.t.Context(), publish.Config{Name: "operator", URL: s.Admin, Domain: s.domain}, slog.New(slog.DiscardHandler), publish.Hooks{})
	s.check(err)
	s.t.Cleanup(conn.Close)
	return conn
}

// operate retries every parked row, and discards a hopeless one after that.
func (s *system) operate() *operator {
	conn, o, retried, round := s.connectOperator(), &operator{}, map[string]bool{}, 0
	s.every(700*time.Millisecond, func(ctx context.Context) {
		if round++; round%3 == 0 {
			s.limitMessages(ctx, env.Stream, []int32{lowLimit, noLimit}[round%2])
		}
		rows, _ := parking.List(ctx, conn, env.Source)
		var retry, discard []parking.Ref
		for _, r := range rows {
			switch {
			case r.State != parking.Parked:
			case r.EventType == hopeless && retried[r.Name]:
				discard = append(discard, r.Ref())
			default:
				retry, retried[r.Name] = append(retry, r.Ref()), true
			}
		}
		if _, err := parking.Ask(ctx, conn, env.Source, parking.Retry, retry); err == nil {
			o.retries.Add(int64(len(retry)))
		}
		if _, err := parking.Ask(ctx, conn, env.Source, parking.Discard, discard); err == nil {
			o.discards.Add(int64(len(discard)))
		}
	})
	return o
}

func record(ctx context.Context, tx pgx.Tx, e *inbox.Event) error {
	_, err := tx.Exec(ctx, "INSERT INTO applied (id, aggregate_type, aggregate_id, subject) VALUES ($1, $2, $3, $4)",
		e.ID, e.AggregateType, e.AggregateID, e.Subject)
	return err
}

// consume starts the inbox. A stopped one may still be ending when the next begins.
func (s *system) consume() {
	if s.stopConsumer == nil {
		testkit.Exec(s.t, s.URL, inbox.Schema)
	}
	s.inbox.Name, s.inbox.Logger = "chaos", slog.New(slog.DiscardHandler)
	consumer, err := inbox.New(s.JS, inbox.Pgx(s.pool(), s.handler), s.inbox)
	s.check(err)
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := consumer.Run(ctx); err != nil {
			s.t.Errorf("the inbox has ended: %v", err)
		}
	})
	s.stopConsumer = cancel
	s.t.Cleanup(running.Wait)
}
