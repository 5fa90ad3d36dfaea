// Package selfcheck compares the new rows of outboxes with their streams while a slot publishes them. It reads the tables and the streams
// themselves, so it finds a lost row whatever the cause. It repairs nothing. It writes a records.Verified for each outbox, from which package unsent
// reports missing rows.
//
// A round has these steps:
//
//  1. It reads the catalog for all outboxes, and takes a cut: each stream's last sequence, each outbox's highest order value, and the next transaction id,
//     in that order.
//  2. It waits until the transactions before the cut have ended, because they may have rows below that value.
//  3. It reads the ids of the rows between the last cut and this one, and waits until the slot has confirmed their commits.
//  4. It looks for them among the parked rows, and then in the stream. If that is no longer the one that stored them, the round fails.
//  5. It judges the rows that are left, and saves the result, with the number of stored rows that it has not seen: see package tally.
//
// With many new rows, the last three steps are repeated in passes.
package selfcheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/tally"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Round compares the rows that were written since the last round with their streams, for all outboxes. Only the bridge that holds the slot
// may run it.
type Round struct {
	Source *source.Source
	// SQL is the round's connection. If Source.Shared is set, it must be borrowed from that pool. Run then gives it back while it waits,
	// and borrows another. So the caller must return the connection that SQL holds after Run, which may be nil.
	SQL  *pgx.Conn
	NATS *publish.Conn
	// Tally counts the rows that this process stores, so that the round can tell how many of them it has never compared. It must not be
	// nil.
	Tally *tally.Tally
	// Waiting is called again and again while the round waits, with the reason, such as records.VerifyBacklog. If it returns an error, the
	// round ends with that error.
	Waiting func(reason string) error
	// Failed holds, after Run, the error of each outbox that could not be compared, by the name of its table. The other outboxes were
	// still compared.
	Failed map[string]error

	// mostRows limits how many rows a pass holds in memory, for all outboxes together. 0 means missing.MostKeys.
	mostRows int
	patience outboxsql.Patience
	// confirmed is the checkpoint that awaitConfirmed has waited for. By that checkpoint, every row of the present pass is stored or
	// parked.
	confirmed *publish.Checkpoint
}

// Begin makes verification start after the present rows, for each outbox that has no usable record. A start of the bridge calls it. If that
// were left to the first round, the rows written until then would never be compared. cp is nil at a first start.
func (r *Round) Begin(ctx context.Context, cp *publish.Checkpoint) {
	r.follow(r.cut(ctx, cp)) // errors are dropped here: the first round tries again, and reports them
}

// Run compares the rows that were written since the last round.
// An error ends the round for all outboxes. After nil, Failed may still hold errors. Passes that were saved stay saved.
func (r *Round) Run(ctx context.Context) error {
	cp, err := r.readCheckpoint(ctx)
	if err != nil {
		return err
	}
	r.Tally.CloseBatches()
	outboxes := r.cut(ctx, cp)
	r.follow(outboxes)
	if len(outboxes) == 0 {
		return nil
	}
	newest := outboxes[len(outboxes)-1].cut
	if err := r.awaitTransactions(ctx, newest.XID); err != nil {
		return err
	}
	for len(outboxes) > 0 {
		if err := r.pass(ctx, outboxes); err != nil {
			return err
		}
		outboxes = slices.DeleteFunc(outboxes, func(o *outbox) bool { return o.done })
	}
	return nil
}

// pass compares the next rows of the outboxes with their streams, as many as fit into memory. An error of one outbox or stream is put into
// r.Failed, and nothing of this pass is saved for the outboxes concerned. The others go on. An error that pass returns ends the whole
// round.
func (r *Round) pass(ctx context.Context, outboxes []*outbox) error {
	share := max(1, cmp.Or(r.mostRows, missing.MostKeys)/len(outboxes))
	byStream := map[*publish.Stream][]*outbox{}
	for _, o := range outboxes {
		if err := r.readRows(ctx, o, share); err != nil {
			r.fail(o, err)
		} else if len(o.rows.unmatched) > 0 {
			byStream[o.stream] = append(byStream[o.stream], o)
		}
	}

	if len(byStream) > 0 {
		if err := r.awaitConfirmed(ctx); err != nil {
			return err
		}
		// Read the parked rows before the stream. A release first stores a row's message, and then removes its entry. So in this order, a row
		// that is being released is found in at least one of the two.
		if err := r.excuse(ctx, outboxes); err != nil {
			return err
		}
	}

	for stream, sharing := range byStream {
		if err := r.search(ctx, stream, sharing); err != nil {
			for _, o := range sharing {
				r.fail(o, err)
			}
		}
	}

	for _, o := range outboxes {
		if o.done {
			continue
		}
		if err := r.save(ctx, o); err != nil {
			r.fail(o, err)
		}
	}
	return nil
}

// fail records the error of an outbox in r.Failed, and leaves that outbox out of the round's further passes.
func (r *Round) fail(o *outbox, err error) {
	r.Failed[o.name] = err
	o.done = true
}

func (r *Round) readCheckpoint(ctx context.Context) (*publish.Checkpoint, error) {
	cp, err := r.NATS.ReadCheckpoint(ctx, r.Source.Config.Source.Name)
	if err == nil && cp == nil {
		return nil, errors.New("read checkpoint: there is none")
	}
	return cp, err
}

// awaitTransactions waits until every transaction with an id below xid has committed or rolled back. Until then, one of them may still
// add a row below the cut, which no later round would compare.
func (r *Round) awaitTransactions(ctx context.Context, xid uint64) error {
	return r.await(ctx, records.VerifyTransaction, func(ctx context.Context) (bool, error) {
		ended, err := outboxsql.OldRows(ctx, r.SQL)
		return ended.XID >= xid, err
	})
}

// awaitConfirmed waits until the slot and the checkpoint have passed the present end of the WAL. The bridge then claims that every visible
// row is stored or parked. Without the wait, rows in a backlog would be called missing. It keeps that checkpoint in r.confirmed, for
// search.
func (r *Round) awaitConfirmed(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	lsn, err := outboxsql.InsertLSN(bounded, r.SQL)
	if err != nil {
		return fmt.Errorf("read the end of the WAL: %w", err)
	}
	_ = outboxsql.FlushWAL(bounded, r.SQL, lsn) // an error does no harm: the wait only takes longer without the flush
	return r.await(ctx, records.VerifyBacklog, func(ctx context.Context) (confirmed bool, err error) {
		confirmed, err = outboxsql.IsConfirmed(ctx, r.SQL, r.Source.Slot.Slot, lsn)
		if err != nil || !confirmed {
			return false, err
		}
		cp, err := r.readCheckpoint(ctx)
		if err != nil {
			return false, err
		}
		r.confirmed = cp
		// The slot's confirmed LSN is not enough. A new slot has it from its creation, while the initial copy or a replay may still be
		// publishing older rows. So the checkpoint must have no phase, and must have reached lsn too.
		return cp.Phase == "" && cp.Confirmable >= lsn, nil
	})
}

// await calls holds until it returns true or an error, with pauses that grow to 5 s. Before each pause it passes reason to r.Waiting.
// holds must read r.SQL anew in each call, because sleep may replace that connection.
func (r *Round) await(ctx context.Context, reason string, holds func(context.Context) (bool, error)) error {
	for pause := 200 * time.Millisecond; ; pause = min(pause+pause/4, 5*time.Second) {
		bounded, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
		yes, err := holds(bounded)
		cancel()
		if err != nil || yes {
			return err
		}
		if err := r.Waiting(reason); err != nil {
			return err
		}
		if err := r.sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// ErrReconnected means that a round was abandoned, because its connection now leads to another or a restarted server. The transaction
// ids of its cuts may not be valid there.
var ErrReconnected = errors.New("the connection to PostgreSQL was lost during the round")

// sleep waits for pause. If r.SQL is borrowed from a shared pool, it gives the connection back meanwhile, and borrows one again. r.SQL may
// be nil after an error. It returns ErrReconnected if the new connection leads to another or a restarted server.
func (r *Round) sleep(ctx context.Context, pause time.Duration) (err error) {
	if r.Source.Shared == nil {
		return retry.Sleep(ctx, pause)
	}
	server := pgsession.ServerRun(r.SQL)
	r.Source.ReturnSQL(ctx, r.SQL)
	r.SQL = nil
	if err := retry.Sleep(ctx, pause); err != nil {
		return err
	}
	r.SQL, err = r.Source.BorrowSQL(ctx, "selfcheck")
	if err == nil && pgsession.ServerRun(r.SQL) != server {
		return ErrReconnected
	}
	return err
}

// read calls do in a read-only transaction, whose planner uses an index even if the statistics are old. A statement waits at most a second
// for a lock, and much less after the round's first lock timeout. So locked outboxes delay the others only briefly.
func (r *Round) read(ctx context.Context, do func(context.Context, pgx.Tx) error) error {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	err := outboxsql.Reading(ctx, r.SQL, func(tx pgx.Tx) error { return do(ctx, tx) },
		"statement_timeout = 20s", r.patience.Setting(), "jit = off", "enable_seqscan = off", "enable_bitmapscan = off", outboxsql.WithoutSorting)
	r.patience.Note(err)
	return err
}
