package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/operate/evidence"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// mappingCheck is an outbox whose mapping is checked against its table.
type mappingCheck struct {
	sql      *pgx.Conn
	table    *outboxsql.Table
	evidence *evidence.Table
	// key is that of the outbox in the file, such as outboxes[0].
	key   string
	polls bool
	// mayHavePublished means that the source has started, and that its stream is not known to have stayed empty.
	mayHavePublished bool
}

// checkEvidence applies to an existing file the checks that init applies to its guesses.
func checkEvidence(_ context.Context, f *Facts) []Finding {
	return f.eachOutbox(unlessLocked(evidenceOf))
}

func evidenceOf(ctx context.Context, f *Facts, i int, o *source.Outbox) []Finding {
	t := f.tables[o.Table.Name]
	if !t.readable() || t.outbox == nil {
		return nil // other checks report these
	}
	m := &mappingCheck{sql: f.sql, table: t.outbox, key: fmt.Sprintf("outboxes[%d]", i), polls: f.polls()}
	stayedEmpty := func(s *stream) bool { return s.name == o.StreamName && s.info != nil && s.info.State.LastSeq == 0 }
	m.mayHavePublished = !f.unstarted && !slices.ContainsFunc(f.streams, stayedEmpty)
	return m.findings(ctx)
}

// findings opens m.evidence, and runs the checks. An error ends them: the findings so far stay, and an unknown one follows.
func (m *mappingCheck) findings(ctx context.Context) (all []Finding) {
	unknown := func(err error) []Finding { return append(all, couldNotSample("whether its rows fit the mapping", err)) }

	var err error
	if m.evidence, err = evidence.Of(ctx, m.sql, m.table); err != nil {
		return unknown(err)
	}

	repeats, rows, err := m.evidence.Repeats(ctx, m.table.IDName())
	if err != nil {
		return unknown(err)
	}
	if repeats > 0 {
		seen := fmt.Sprintf("column %s repeats in %d of %d sampled rows, and a second event with an id is taken for a duplicate", m.table.IDName(), repeats, rows)
		all = one(found(Warn, seen, step(Do, "let the application write a new id to each row; before the first start, %s.columns.id can name another column", m.key)))
	}

	for _, check := range []func(context.Context) ([]Finding, error){m.payload, m.version, m.order, m.referrers, m.turnover} {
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
func (m *mappingCheck) column(key string) string {
	f := m.table.Binding.Field(key)
	if f.Path+f.Before+f.After != "" || !m.table.Has(f.Column) {
		return ""
	}
	return f.Column
}

func (m *mappingCheck) payload(ctx context.Context) ([]Finding, error) {
	column := m.column("payload")
	documents := []uint32{pgtype.JSONOID, pgtype.JSONBOID, pgtype.ByteaOID}
	if column == "" || slices.Contains(documents, m.table.TypeOf(column)) {
		return nil, nil
	}
	if refers, err := m.evidence.HasLargeObjects(ctx, column); !refers {
		return nil, err
	}
	return one(found(Warn, "column "+column+" refers to large objects, so their numbers are published instead of their contents",
		step(Do, "let the application write the text itself to %s; with JPA, remove @Lob", column))), nil
}

// numbering samples a column, if it is an integer and the aggregate has columns of its own.
// Otherwise the result is zero, which has no doubt. column may be "".
func (m *mappingCheck) numbering(ctx context.Context, column string) (evidence.Numbering, error) {
	isInteger := slices.Contains([]uint32{pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID}, m.table.TypeOf(column))
	if m.table.Kind != event.KindEvent || !isInteger {
		return evidence.Numbering{}, nil
	}

	a := evidence.Aggregate{Type: m.column("aggregate_type"), ID: m.column("aggregate_id"), Created: m.table.CreatedName()}
	if columns := m.table.Binding.Field("aggregate_id").Columns; len(columns) > 0 {
		a.ID, a.Within = columns[len(columns)-1], columns[:len(columns)-1]
	}
	typeIsInside := a.Type == "" && m.table.Has(m.table.Binding.Field("aggregate_type").Column)
	if a.ID == "" || typeIsInside {
		return evidence.Numbering{}, nil
	}
	return m.evidence.Numbering(ctx, column, a)
}

func (m *mappingCheck) version(ctx context.Context) ([]Finding, error) {
	column := m.column("version")
	n, err := m.numbering(ctx, column)
	if err != nil || n.Doubt() == "" {
		return nil, err
	}

	fix := []Step{step(Config, `%s.columns.version: ""`, m.key)}
	if slices.Contains(m.table.OrderBy, column) {
		fix = append(fix, step(Do, "remove %s from %s.order_by", column, m.key))
	}
	finding := found(Warn, "column "+column+" is published as the aggregate's version, but "+n.Doubt(), fix...)
	finding.Why = "consumers skip an event with a lower version"
	return one(finding), nil
}

// order judges a first order column that the application fills. It leaves a column that is the version to m.version.
func (m *mappingCheck) order(ctx context.Context) ([]Finding, error) {
	order, _ := m.table.Order() // the best guess is used too
	lead := order.Lead()
	if m.table.GrowthOf(lead).Grows() || lead == m.column("version") || lead == m.table.CreatedName() {
		return nil, nil
	}
	n, err := m.numbering(ctx, lead)
	if err != nil || n.Falls == 0 || n.Doubt() == "" {
		return nil, err
	}
	return one(found(Warn, "column "+lead+" puts events out of order, because "+n.Doubt(),
		step(Do, "apply the fix of the check order, or set %s.order_by to a column that grows", m.key))), nil
}

// referrers warns of foreign keys to an outbox whose rows polling deletes.
func (m *mappingCheck) referrers(ctx context.Context) ([]Finding, error) {
	if !m.table.Deletes {
		return nil, nil
	}
	referrers, err := m.evidence.Referrers(ctx)
	if len(referrers) == 0 {
		return nil, err
	}
	return one(found(Warn, "polling deletes its published rows, but "+strings.Join(referrers, " and ")+" can refer to them: the delete then fails, or changes that table",
		step(Do, "unless that is meant, add a column published_at timestamptz, and set poll.published: mark"))), nil
}

// turnover warns if the statistics suggest that the application deletes the rows of a polled outbox at once.
func (m *mappingCheck) turnover(ctx context.Context) ([]Finding, error) {
	if !m.polls {
		return nil, nil
	}
	if m.table.Deletes && m.mayHavePublished { // polling then leaves the same statistics
		return nil, nil
	}

	turnover, err := m.evidence.Turnover(ctx)
	if err != nil || turnover.Hint() == "" {
		return nil, err
	}
	finding := found(Warn, "the application may delete each row in the transaction that inserts it: "+turnover.Hint(),
		step(Do, "if it does, let it keep the rows, or use source.kind: wal with %s.rows: deleted", m.key))
	finding.Why = "polling never sees such a row"
	return one(finding), nil
}
