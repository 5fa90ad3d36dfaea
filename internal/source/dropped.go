package source

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/slot"
)

// ReadCatalog reads the catalog of the outboxes' publication. It keeps the outboxes of known, an earlier catalog or nil, that were dropped.
func (s *Source) ReadCatalog(ctx context.Context, sql *pgx.Conn, known *slot.Catalog) (*slot.Catalog, error) {
	now, err := slot.ReadCatalog(ctx, sql, s.Slot.Publication, s.Slot.Tables)
	if err == nil && known != nil {
		err = now.KeepDropped(ctx, sql, known.Only(s.Slot.Tables))
	}
	if err != nil {
		return nil, err
	}
	return now, nil
}

// EnsureRemaining is EnsurePublication without the tables that were dropped since known, which may be nil. It returns those, even with an error.
func (s *Source) EnsureRemaining(ctx context.Context, sql *pgx.Conn, known *slot.Catalog, tables []string, create bool) (slot.Dropped, error) {
	return s.withoutDropped(ctx, sql, known, func(dropped slot.Dropped) error {
		return s.EnsurePublication(ctx, sql, slices.DeleteFunc(slices.Clone(tables), dropped.Has), create)
	})
}

// withoutDropped calls check until it passes, or until no further drop explains its failure. A table can be dropped at any moment, so
// the catalog is read after the failure.
func (s *Source) withoutDropped(ctx context.Context, sql *pgx.Conn, known *slot.Catalog, check func(slot.Dropped) error) (dropped slot.Dropped, _ error) {
	for {
		failed := check(dropped)
		if failed == nil || known == nil || sql.IsClosed() {
			return dropped, failed
		}

		reading, cancel := context.WithTimeout(ctx, AnswerTimeout)
		now, err := s.ReadCatalog(reading, sql, known)
		cancel()
		if err != nil {
			return dropped, err
		}
		if len(now.Dropped()) <= len(dropped) {
			return dropped, failed
		}
		dropped = now.Dropped()
	}
}

// LeaveOut makes dropped outboxes no longer Replayable, so that a replay or a recovery goes on with the others. The caller must say that
// they are not compared. Any goroutine may call it.
func (s *Source) LeaveOut(dropped slot.Dropped) {
	for _, o := range s.Outboxes {
		o.dropped.Store(dropped.Has(o.Table.Name))
	}
}

// IsDropped reports whether LeaveOut has named the outbox.
func (o *Outbox) IsDropped() bool { return o.dropped.Load() }
