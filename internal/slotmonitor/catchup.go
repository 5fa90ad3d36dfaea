package slotmonitor

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// readerProgress tells how far the reader of a slot has published. Rows prove to be published only by a snapshot, so a count includes all rows
// since the look before. Waiting a moment for the reader shows whether it keeps up.
type readerProgress struct {
	// stored returns an LSN up to which this process has stored or parked every row, or 0 if it does not read the slot. It may be nil.
	stored func() decoder.LSN
	// maxWait limits the wait. With 0, there is none.
	maxWait time.Duration
}

const (
	// storeWithin is how long the bridge waits for its own pipeline, and storeEvery how often it looks.
	storeWithin = 500 * time.Millisecond
	storeEvery  = 10 * time.Millisecond
	// Other processes see only the confirmed LSN, which follows a checkpoint and a drift check. Each of these comes once a second.
	confirmWithin = 3 * time.Second
	confirmEvery  = 250 * time.Millisecond
)

func (p readerProgress) storedLSN() decoder.LSN {
	if p.stored == nil {
		return 0
	}
	return p.stored()
}

// reaches reports whether the reader of the slot passes an LSN within a moment.
// It blocks for up to maxWait. False means only that this was not seen, and the caller then reports the rows that it has counted.
func (p readerProgress) reaches(ctx context.Context, conn *pgx.Conn, s *Slot, lsn decoder.LSN) (bool, error) {
	if s.Holder == nil || p.maxWait == 0 {
		return false, nil
	}
	if p.storedLSN() != 0 {
		return await(ctx, min(storeWithin, p.maxWait), storeEvery, func() (bool, error) { return p.storedLSN() >= lsn, nil })
	}
	return await(ctx, min(confirmWithin, p.maxWait), confirmEvery, func() (confirmed bool, err error) {
		if p.storedLSN() >= lsn { // a session of this process has begun meanwhile
			return true, nil
		}
		if confirmed, err = outboxsql.IsConfirmed(ctx, conn, s.Name, lsn); err != nil {
			return false, fmt.Errorf("read confirmed LSN: %w", err)
		}
		return confirmed, nil
	})
}

// await calls done at an interval until it returns true or an error, or the time is over.
func await(ctx context.Context, within, every time.Duration, done func() (bool, error)) (bool, error) {
	until := time.Now().Add(within)
	for {
		is, err := done()
		left := time.Until(until)
		if is || err != nil || left <= 0 {
			return is, err
		}
		select {
		case <-ctx.Done():
			return false, context.Cause(ctx)
		case <-time.After(min(every, left)):
		}
	}
}
