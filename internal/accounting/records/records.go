// Package records reads and writes what NATS records about a source and its outboxes. Each kind is a kvrecord.Record, whose Step is
// chosen so that it proves nothing about a row that the damaged value may have covered.
package records

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Store holds the records of one source: its kind and owner, its gap, takeovers and boundaries, and its parked rows.
type Store struct {
	source *source.Source
	conn   *publish.Conn
	// sql is nil unless ReadingOn has set it.
	sql *pgx.Conn
}

// Of returns a source's records on a connection. It reads nothing.
func Of(src *source.Source, conn *publish.Conn) Store { return Store{source: src, conn: conn} }

func (s Store) sourceName() string { return s.source.Config.Source.Name }

// read is Record.Read for a caller that does not write.
func read[T any](ctx context.Context, conn *publish.Conn, record kvrecord.Record[T]) (T, error) {
	value, _, err := record.Read(ctx, conn)
	return value, errorpolicy.FromNATS(err)
}
