package doctor

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// TimedOut counts the findings that are unknown because a server did not answer in time.
func TimedOut(all []Finding) (n int) {
	for _, f := range all {
		if f.TimedOut {
			n++
		}
	}
	return n
}

// timedOut returns the finding for an answer that has not come. A wait for a lock ends sooner, so that is not the cause.
func timedOut(what string) Finding {
	f := found(Unknown, "timed out: could not check "+what,
		step(Do, "find out why the server does not answer, such as the network, its load, or a stream without a leader, and run tidegate doctor again"))
	f.TimedOut = true
	return f
}

// lockedOut returns the finding for a wait behind a lock, which what names.
func lockedOut(what string) Finding {
	f := timedOut(what)
	f.Why = "until the lock ends, it is not known whether the table has a problem"
	f.Fix = []Step{step(Do, "%s; then run tidegate doctor again", pgsession.UnlockAdvice)}
	f.locked = true
	return f
}

func (f Finding) isLocked() bool { return f.locked }

func (f Finding) isUnanswered() bool { return f.TimedOut && !f.locked }

// passedOver returns a finding if ctx has ended in silence, and the findings of its check do not show that.
func passedOver(ctx context.Context, all []Finding) []Finding {
	if isTimeout(ctx.Err()) && TimedOut(all)+Failed(all) == 0 {
		return one(couldNotCheck("all of it", ctx.Err()))
	}
	return nil
}

func isTimeout(err error) bool {
	var late interface{ Timeout() bool } // also context.DeadlineExceeded
	if errors.As(err, &late) && late.Timeout() {
		return true
	}
	return errors.Is(err, nats.ErrTimeout) || pgerr.Is(err, pgerr.QueryCanceled, pgerr.LockNotAvailable)
}

// couldNotSample returns the finding for a failed read that stops on purpose when a table is large. That is no timeout, unlike a lock or
// a server that does not answer. The steps in right grant access to the table.
func couldNotSample(what string, err error, right ...Step) Finding {
	if pgerr.Is(err, pgerr.QueryCanceled) {
		return couldNotCheck(what+" in the time allowed for it", nil)
	}
	return couldNotCheck(what, err, right...)
}
