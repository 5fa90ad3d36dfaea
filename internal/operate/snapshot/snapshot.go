// Package snapshot asks the running bridge to copy a published table, and waits until it has.
package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	// answerWithin is the longest wait for a bridge to take the request.
	answerWithin = 15 * time.Second
	followEvery  = 100 * time.Millisecond
)

// Request is for the copy of one table.
type Request struct {
	Conn          *publish.Conn
	Source, Table string
	// Box is west, south, east and north. It is nil for all rows.
	Box []float64
	// Timeout is how long to wait while the copy does not advance.
	Timeout time.Duration
	// Progress is called each time the state of the copy is read.
	Progress func(changes.Run)
}

// Copy returns the run when it is complete. A run that has begun continues if ctx ends.
func (r *Request) Copy(ctx context.Context) (changes.Run, error) {
	id, err := r.ask(ctx)
	if err != nil {
		return changes.Run{}, err
	}

	run, err := r.follow(ctx, id)
	if err == nil && run.Incomplete != "" {
		err = r.failed("the snapshot is incomplete: "+run.Incomplete, "correct that row in the table, and run the command again")
	}
	return run, err
}

// ask returns the id of the run that the bridge has begun. If no bridge answers in time, it withdraws the request. If ctx is cancelled, the
// request stays.
func (r *Request) ask(ctx context.Context) (string, error) {
	const hint = "start the bridge with tidegate run, or read its log; then run the command again"
	if cp, err := r.Conn.ReadCheckpoint(ctx, r.Source); err == nil && cp == nil {
		return "", r.failed("no bridge has run for source "+r.Source, hint)
	}
	asked, err := parking.AskCopy(ctx, r.Conn, r.Source, r.Table, r.Box)
	if err != nil {
		return "", errorpolicy.ToNATSExit(err)
	}

	answerTimeout := min(r.Timeout, answerWithin)
	bounded, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	switch err := asked.Wait(bounded, nil); {
	case errors.Is(err, context.DeadlineExceeded):
		return "", errors.Join(r.failed("no answer from a bridge within "+answerTimeout.String(), hint), asked.Withdraw(ctx))
	case err != nil:
		return "", errorpolicy.ToNATSExit(err)
	case asked.Refused[0] != "":
		return "", r.failed(asked.Refused[0], "tidegate status shows the state of each table")
	}
	return asked.Run, nil
}

// follow reads the checkpoint until the run has ended. It fails if the checkpoint has the run neither as the current nor as the last one, or if
// the run has not advanced for Timeout. An incomplete run is no error here.
func (r *Request) follow(ctx context.Context, id string) (changes.Run, error) {
	var seen changes.Run
	advancedAt := time.Now()
	for {
		ledger, err := r.readLedger(ctx)
		if err != nil {
			return seen, errorpolicy.ToNATSExit(err)
		}

		now := ledger.Tables[r.Table].Copy
		switch {
		case now.Last.ID == id:
			return now.Last, nil
		case now.Run.ID != id:
			return seen, r.failed("the snapshot was abandoned, because the table or the slot has changed", "tidegate status shows whether a new one is under way")
		case !slices.Equal(now.Run.After, seen.After):
			advancedAt = time.Now()
		case time.Since(advancedAt) > r.Timeout:
			why := cmp.Or(now.Run.Problem, "has not advanced for "+r.Timeout.String())
			return seen, r.failed("the snapshot "+why, "the running or the next bridge continues it; tidegate status shows how far it is")
		}

		seen = now.Run
		r.Progress(seen)
		if err := retry.Sleep(ctx, followEvery); err != nil {
			return seen, err
		}
	}
}

// readLedger returns the state of the published tables. It is empty if there is no checkpoint.
func (r *Request) readLedger(ctx context.Context) (changes.Ledger, error) {
	cp, err := r.Conn.ReadCheckpoint(ctx, r.Source)
	if err != nil {
		return changes.Ledger{}, err
	}
	return history.LedgerOf(cp)
}

func (r *Request) failed(why, hint string) error {
	return &exitcode.Error{Code: exitcode.Found, Err: fmt.Errorf("take a snapshot of %s: %s", r.Table, why), Hint: hint}
}
