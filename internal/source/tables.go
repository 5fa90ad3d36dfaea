package source

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// All returns the outboxes, followed by the published tables.
func (s *Source) All() []*Outbox {
	if len(s.Tables) == 0 {
		return s.Outboxes
	}
	return slices.Concat(s.Outboxes, s.Tables)
}

// DescribeTables sets Shape, or else Refused, of each published table. If a table turns out to have a geometry or none, its Config,
// Table, Route, Features and Places are replaced, so no session may be running. The error is never a refusal.
// A table without tables[].geometry keeps the column, or the lack of one, that an earlier call or DescribeTablesOf has found.
func (s *Source) DescribeTables(ctx context.Context, q outboxsql.Querier) error {
	for _, o := range s.Tables {
		shape, err := s.ReadShape(ctx, q, o.Changes)
		if refused := (*slot.RefusedError)(nil); err != nil && !errors.As(err, &refused) {
			return err
		}
		o.Shape = nil
		o.Refused = err
		if err == nil {
			o.geometry = GeometryOf(shape)
			if err := s.SetShape(o, shape); err != nil {
				return err
			}
		}
	}
	return nil
}

// ReadShape is catalog.ReadShape, and also sets the published names of the columns. It refuses a table that those names or its subject do
// not fit. It may be called during a session.
func (s *Source) ReadShape(ctx context.Context, q outboxsql.Querier, t *config.Table) (*changes.Shape, error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()

	others := slices.Clone(s.Slot.Tables)
	for _, other := range s.Config.Tables {
		others = append(others, other.Table)
	}
	shape, err := catalog.ReadShape(ctx, q, t.Table, t.Columns, t.Key, cmp.Or(t.Geometry, s.Outbox(t.Table).geometry), t.Only, others...)
	if err != nil {
		return nil, err
	}
	if err := nameColumns(t, shape); err != nil {
		return nil, err
	}

	if shape.Geometry >= 0 && !config.HasH3() {
		return nil, &slot.RefusedError{
			Check: "table " + t.Table, Seen: "its geometry " + GeometryOf(shape) + " " + config.NoH3,
			Fix: "write tables[].geometry: none to publish it without its place; or " + config.GetH3,
		}
	}
	if seen, fix := t.SubjectOutside(shape.KeyNames()); seen != "" {
		return nil, &slot.RefusedError{Check: "table " + t.Table, Seen: "its subject " + seen, Fix: fix}
	}
	if c := t.Outbox(shape.Geometry >= 0); !s.Config.Reaches(c) {
		seen := "is not among those of stream " + c.Stream
		if config.SubjectsOf(c) == "" {
			seen = "needs a geometry, and the table has none"
		}
		return nil, &slot.RefusedError{Check: "table " + t.Table, Seen: "subject " + c.Subject + " " + seen, Fix: "change tables[].subject"}
	}
	return shape, nil
}

// nameColumns sets the published names of a shape's columns. The error is a *slot.RefusedError.
func nameColumns(t *config.Table, shape *changes.Shape) error {
	columns := make([]string, len(shape.Columns))
	for i, c := range shape.Columns {
		columns[i] = c.Name
		if name := t.PublishedName(c.Name); name != c.Name {
			shape.Columns[i].As = name
		}
	}
	if clash := t.NameClash(columns); clash != "" {
		return &slot.RefusedError{Check: "table " + t.Table, Seen: clash, Fix: "give one of them another name in tables[].columns"}
	}
	return nil
}

// GeometryOf returns the value of tables[].geometry that selects the geometry of a shape.
func GeometryOf(shape *changes.Shape) string {
	if shape.Geometry < 0 {
		return config.NoGeometry
	}
	return shape.Columns[shape.Geometry].Name
}

// Prepare is catalog.Prepare for a table of the source.
func (s *Source) Prepare(ctx context.Context, sql *pgx.Conn, t *config.Table) (*catalog.Preparation, error) {
	return catalog.Prepare(ctx, sql, catalog.Wanted{
		Table: t.Table, Geometry: cmp.Or(t.Geometry, s.Outbox(t.Table).geometry), Columns: t.Columns, Key: t.Key, Only: t.Only,
		Publication: s.Config.Slot.TablesPublication, Followed: slices.Contains(s.Slot.FeatureTables, t.Table),
	})
}

// DescribeTablesOf is DescribeTables with the geometry columns that the tables have had according to a checkpoint, which may be nil. A
// column that was added since is published only if the configuration names it.
func (s *Source) DescribeTablesOf(ctx context.Context, q outboxsql.Querier, cp *publish.Checkpoint) error {
	ledger, err := history.LedgerOf(cp)
	if err != nil && len(s.Tables) > 0 {
		return errorpolicy.FromNATS(err)
	}
	for _, o := range s.Tables {
		o.geometry = ledger.Tables[o.Changes.Table].Signature.Geometry
		o.routing = ledger.Tables[o.Changes.Table].Signature.Routing
	}
	return s.DescribeTables(ctx, q)
}

// SetShape makes a published table route its rows as shape requires, and sets the published names of its columns.
// It changes o and shape in place, so no session may be using them.
func (s *Source) SetShape(o *Outbox, shape *changes.Shape) error {
	if err := nameColumns(o.Changes, shape); err != nil {
		return err
	}
	if c := o.Changes.Outbox(shape.Geometry >= 0); c.Kind != o.Config.Kind {
		n, err := s.newOutbox(&c, o.Changes)
		if err != nil {
			return err
		}
		o.Config = n.Config
		o.Table = n.Table
		o.Route = n.Route
		o.Features = n.Features
		o.Places = n.Places
		o.BodyOverhead = n.BodyOverhead
		o.Binding = n.Binding
	}
	o.Shape = shape
	if shape.Geometry >= 0 {
		o.Places.Geom = shape.Columns[shape.Geometry].Name
		o.Places.ID = shape.KeyNames()
	}
	return nil
}

// Filters returns the wildcard subjects of an outbox. A table without a Shape may have two, with a geometry and without.
// If RecallSubjects has found one of the two in the checkpoint, only that one is returned.
func (o *Outbox) Filters() (filters []string) {
	if o.Changes == nil || o.Shape != nil {
		return []string{o.Route.Subjects()}
	}
	for _, c := range o.Changes.Outboxes() {
		filters = append(filters, config.SubjectsOf(c))
	}
	if i := slices.IndexFunc(filters, func(f string) bool { return slices.Contains(o.storedUnder, f) }); i >= 0 {
		return filters[i : i+1]
	}
	return filters
}

// RecallSubjects makes a table without a Shape keep the subject that it had. The other one may belong to another stream. cp may be nil.
func (s *Source) RecallSubjects(cp *publish.Checkpoint) {
	if cp == nil {
		return
	}
	for _, o := range s.Tables {
		o.storedUnder = cp.Subjects[o.StreamName]
	}
}

// TableNames returns the names of the published tables.
func (s *Source) TableNames() (names []string) {
	for _, o := range s.Tables {
		names = append(names, o.Changes.Table)
	}
	return names
}
