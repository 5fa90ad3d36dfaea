package records

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// PolledWith returns the mark with which a table was last polled. It has no Column if there was none, or if nothing is recorded.
func (r Store) PolledWith(ctx context.Context, table string) (outboxsql.PublishedColumn, error) {
	mapping, err := r.MappingOf(ctx, r.sourceName(), table)
	return outboxsql.MarkOf(mapping), err
}

// MappingOf returns the mapping with which any source has last polled a table, or "".
func (r Store) MappingOf(ctx context.Context, name, table string) (string, error) {
	var polled struct{ Mapping string }
	err := r.getJSON(ctx, parking.MappingKey(name, table), &polled)
	return polled.Mapping, err
}

// MarkOf returns the last message that a stream has acknowledged to any polling source. It is zero if none is recorded.
func (r Store) MarkOf(ctx context.Context, name, stream string) (publish.Mark, error) {
	var last struct{ Mark publish.Mark }
	err := r.getJSON(ctx, parking.StreamRecordKey(name, stream), &last)
	return last.Mark, err
}
