package poller

import (
	"context"
	"time"
)

const (
	// aheadRows is the number of rows from which it pays to mark them ahead.
	aheadRows = 100
	// aheadFor is how long rows stay marked ahead. The application cannot update them meanwhile.
	aheadFor = 500 * time.Millisecond
)

// markAhead marks all rows of a batch while they are sent, if no other poller can use that time. It sets b.settle, which must be
// called before the transaction continues: that takes the marks back unless all rows are finished, and reports whether they stay.
func (p *Poller) markAhead(ctx context.Context, b *batch) {
	if p.single || b.slow || !b.Stream.AtomicBatches || len(b.rows) < aheadRows || len(b.read) > 1 && !b.sql.Whole {
		return
	}
	var (
		verdict, done = make(chan bool, 1), make(chan error)
		marked        bool
	)
	b.settle = func(finished bool) (bool, error) {
		verdict <- finished
		err := <-done
		return marked, err
	}
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxLease)
		defer cancel()
		undo := func() error {
			marked = false
			_, err := p.sql.Exec(ctx, "ROLLBACK TO ahead")
			return err
		}
		err := p.ask(ctx, func() error {
			if _, err := p.sql.Exec(ctx, "SAVEPOINT ahead"); err != nil {
				return err
			}
			tag, err := p.sql.Exec(ctx, b.sql.Finish(), finishArgs(b.rows)...)
			if marked = err == nil && tag.RowsAffected() == int64(len(b.rows)); !marked { // finish deals with the cause
				return undo()
			}
			return nil
		})
		if marked {
			finished := false
			select {
			case finished = <-verdict:
			case <-time.After(aheadFor):
			}
			if !finished {
				err = p.ask(ctx, undo)
			}
		}
		done <- err
	}()
}
