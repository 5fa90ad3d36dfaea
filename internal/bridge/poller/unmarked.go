package poller

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// An outbox whose marks are refused is tried again, and each try finds the stored rows in the stream. But a limit such as max_age or max_msgs
// removes their messages in the end. A try would then store them again, so the outbox stops for good.

var errUnmarkedRemoved = errors.New("the stream's limits have removed the messages of rows that could not be marked")

// unmarked holds the stored rows whose marks were refused. It is safe for concurrent use.
type unmarked struct {
	mu sync.Mutex
	// stored holds the stream sequences of their messages, by row.id.
	stored map[int64]uint64
}

// noteMarks remembers the finished rows of a batch if err has refused their marks, and forgets them if they are marked.
func (b *batch) noteMarks(err error) {
	refused, u := isRefusedMark(err), &b.unmarked
	u.mu.Lock()
	defer u.mu.Unlock()
	if refused && u.stored == nil {
		u.stored = map[int64]uint64{}
	}
	for _, r := range b.rows {
		seq := r.storedAt
		if r.message != nil {
			seq = cmp.Or(seq, r.message.Seq)
		}
		switch {
		case !r.finished:
		case refused && seq > 0:
			u.stored[r.id] = seq
		case err == nil:
			delete(u.stored, r.id)
		}
	}
}

// checkUnmarkedKept returns errUnmarkedRemoved if the batch would send a row again whose mark was refused. It runs after findStored.
func (b *batch) checkUnmarkedKept(ctx context.Context) error {
	var oldest uint64 // of the messages that the search has not found
	b.unmarked.mu.Lock()
	for _, r := range b.rows {
		if seq := b.unmarked.stored[r.id]; seq > 0 && r.message == nil && !r.removed {
			oldest = min(cmp.Or(oldest, seq), seq)
		}
	}
	b.unmarked.mu.Unlock()
	if oldest == 0 {
		return nil
	}

	state, err := b.Stream.Info(ctx)
	if err != nil || state.First <= oldest {
		return errorpolicy.FromNATS(err)
	}
	const hint = "correct what has refused the marks, and mark or delete the rows that consumers have got, because all pending rows will be published"
	return outboxError{error: &exitcode.Error{Code: exitcode.Postgres, Err: errUnmarkedRemoved, Hint: hint}}
}
