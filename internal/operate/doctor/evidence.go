package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/operate/evidence"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// hearing is an outbox whose mapping is checked against its table.
type hearing struct {
	*Facts
	table    *outboxsql.Table
	evidence *evidence.Table
	// key is that of the outbox in the file, such as outboxes[0].
	key    string
	stream string
}

// checkEvidence applies to an existing file the checks that init applies to its guesses.
func checkEvidence(ctx context.Context, f *Facts) (all []Finding) {
	for i, o := range f.bridge.Resources.Source.Outboxes {
		t := f.tables[o.Table.Name]
		if !t.readable() || t.outbox == nil {
			continue // other checks report these
		}
		h := &hearing{Facts: f, table: t.outbox, key: fmt.Sprintf("outboxes[%d]", i), stream: o.StreamName}
		for _, finding := range h.findings(ctx) {
			all = append(all, finding.of(o.Table.Name))
		}
	}
	return all
}

func (h *hearing) findings(ctx context.Context) (all []Finding) {
	unknown := func(err error) []Finding { return append(all, uncounted("whether its rows fit the mapping", err)) }
	if !hasTime(ctx) {
		return unknown(context.DeadlineExceeded)
	}

	var err error
	if h.evidence, err = evidence.Open(ctx, h.sql, h.table.Name); err != nil {
		return unknown(err)
	}

	repeats, rows, err := h.evidence.Repeats(ctx, h.table.IDName())
	if err != nil {
		return unknown(err)
	}
	if repeats > 0 {
		seen := fmt.Sprintf("column %s repeats in %d of %d sampled rows, and a second event with an id is taken for a duplicate", h.table.IDName(), repeats, rows)
		all = one(found(Warn, seen, step(Do, "let the application write a new id to each row; before the first start, %s.columns.id can name another column", h.key)))
	}

	for _, check := range []func(context.Context) ([]Finding, error){h.payload, h.version, h.order, h.referrers, h.turnover} {
		if !hasTime(ctx) {
			return unknown(context.DeadlineExceeded)
		}
		findings, err := check(ctx)
		if err != nil {
			return unknown(err)
		}
		all = append(all, findings...)
	}
	if len(all) == 0 {
		return one(ok("rows sampled: %d, none contradicts the mapping", rows))
	}
	return all
}

// column returns the column that a part of the event is taken from as it is, or "".
func (h *hearing) column(key string) string {
	f := h.table.Binding.Field(key)
	if f.Path+f.Before+f.After != "" || !h.table.Has(f.Column) {
		return ""
	}
	return f.Column
}

func (h *hearing) payload(ctx context.Context) ([]Finding, error) {
	column := h.column("payload")
	documents := []uint32{pgtype.JSONOID, pgtype.JSONBOID, pgtype.ByteaOID}
	if column == "" || slices.Contains(documents, h.table.TypeOf(column)) {
		return nil, nil
	}
	if refers, err := h.evidence.HasLargeObjects(ctx, column); !refers {
		return nil, err
	}
	return one(found(Warn, "column "+column+" refers to large objects, so their numbers are published instead of their contents",
		step(Do, "let the application write the text itself to %s; with JPA, remove @Lob", column))), nil
}

// numbering samples a column, if it is an integer and the aggregate has columns of its own.
func (h *hearing) numbering(ctx context.Context, column string) (evidence.Numbering, error) {
	isInteger := slices.Contains([]uint32{pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID}, h.table.TypeOf(column))
	if h.table.Kind != event.KindEvent || !isInteger {
		return evidence.Numbering{}, nil
	}

	a := evidence.Aggregate{Type: h.column("aggregate_type"), ID: h.column("aggregate_id"), Created: h.table.CreatedName()}
	typeIsInside := a.Type == "" && h.table.Has(h.table.Binding.Field("aggregate_type").Column)
	if a.ID == "" || typeIsInside {
		return evidence.Numbering{}, nil
	}
	return h.evidence.Numbering(ctx, column, a)
}

func (h *hearing) version(ctx context.Context) ([]Finding, error) {
	column := h.column("version")
	n, err := h.numbering(ctx, column)
	if err != nil || n.Doubt() == "" {
		return nil, err
	}

	fix := []Step{step(Config, `%s.columns.version: ""`, h.key)}
	if slices.Contains(h.table.OrderBy, column) {
		fix = append(fix, step(Do, "remove %s from %s.order_by", column, h.key))
	}
	finding := found(Warn, "column "+column+" is published as the aggregate's version, but "+n.Doubt(), fix...)
	finding.Why = "consumers skip an event with a lower version"
	return one(finding), nil
}

// order judges a first order column that the application fills.
func (h *hearing) order(ctx context.Context) ([]Finding, error) {
	order, _ := h.table.Order() // the best guess is used too
	lead := order.Lead()
	if h.table.GrowthOf(lead).Grows() || lead == h.column("version") || lead == h.table.CreatedName() {
		return nil, nil
	}
	n, err := h.numbering(ctx, lead)
	if err != nil || n.Falls == 0 || n.Doubt() == "" {
		return nil, err
	}
	return one(found(Warn, "column "+lead+" puts events out of order, because "+n.Doubt(),
		step(Do, "apply the fix of the check order, or set %s.order_by to a column that grows", h.key))), nil
}

func (h *hearing) referrers(ctx context.Context) ([]Finding, error) {
	if !h.table.Deletes {
		return nil, nil
	}
	referrers, err := h.evidence.Referrers(ctx)
	if len(referrers) == 0 {
		return nil, err
	}
	return one(found(Warn, "polling deletes its published rows, but "+strings.Join(referrers, " and ")+" can refer to them: the delete then fails, or changes that table",
		step(Do, "unless that is meant, add a column published_at timestamptz, and set poll.published: mark"))), nil
}

func (h *hearing) turnover(ctx context.Context) ([]Finding, error) {
	if !h.polls() {
		return nil, nil
	}
	if h.table.Deletes && h.mayHavePublished(ctx) { // polling then leaves the same statistics
		return nil, nil
	}

	turnover, err := h.evidence.Turnover(ctx)
	if err != nil || turnover.Hint() == "" {
		return nil, err
	}
	finding := found(Warn, "the application may delete each row in the transaction that inserts it: "+turnover.Hint(),
		step(Do, "if it does, let it keep the rows, or use source.kind: wal with %s.rows: deleted", h.key))
	finding.Why = "polling never sees such a row"
	return one(finding), nil
}

// mayHavePublished reports whether the source has started, and its stream is not known to have stayed empty.
func (h *hearing) mayHavePublished(ctx context.Context) bool {
	stayedEmpty := func(s *stream) bool { return s.name == h.stream && s.info != nil && s.info.State.LastSeq == 0 }
	return !h.isBeforeFirstStart(ctx) && !slices.ContainsFunc(h.streams, stayedEmpty)
}
