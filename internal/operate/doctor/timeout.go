package doctor

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/operate/evidence"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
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

func timedOut(what string) Finding {
	f := found(Unknown, "timed out: could not check "+what,
		step(Do, "find out why the server does not answer, such as a lock on the table (pg_locks) or a stream without a leader, and run tidegate doctor again"))
	f.TimedOut = true
	return f
}

func isTimeout(err error) bool {
	var late interface{ Timeout() bool } // also context.DeadlineExceeded
	if errors.As(err, &late) && late.Timeout() {
		return true
	}
	return errors.Is(err, nats.ErrTimeout) || pgerr.Is(err, pgerr.QueryCanceled, pgerr.LockNotAvailable)
}

// couldNotSample returns the finding for a failed read that stops on purpose when a table is large. That is no timeout, unless the table is
// locked. If the server does not answer at all, the check's own time ends. The steps in right grant access to the table.
func couldNotSample(what string, err error, right ...Step) Finding {
	if isTimeout(err) && !pgerr.Is(err, pgerr.LockNotAvailable) {
		return couldNotCheck(what+" in the time allowed for it", nil)
	}
	return couldNotCheck(what, err, right...)
}

// hasTime reports whether a statement can reach evidence.SampleTimeout before the check ends, which would close the connection of later checks.
// ctx must be that of a check: without a deadline, the result is false.
func hasTime(ctx context.Context) bool {
	end, _ := ctx.Deadline()
	return time.Until(end) >= evidence.SampleTimeout+time.Second
}
