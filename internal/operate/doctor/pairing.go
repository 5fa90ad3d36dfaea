package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/operate/evidence"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// pairingOf judges an outbox that gets its geometries from another schema, although its own has a table of that name. The other schema may be
// another tenant's. It fails only if the newest events fit the own table better, because tenants can also share their features.
func pairingOf(ctx context.Context, f *Facts, i int, o *source.Outbox) []Finding {
	t := f.tables[o.Table.Name]
	if o.Table.Kind != event.KindFeature || o.Config.Geometry == "none" || !t.readable() || t.outbox == nil {
		return nil
	}
	paired := o.Config.Feature.Table
	schema, _, _ := strings.Cut(o.Table.Name, ".")
	_, name, _ := strings.Cut(paired, ".")
	own := schema + "." + name
	if own == paired || !hasColumn(ctx, f.sql, own, o.Config.Feature.Geometry) {
		return nil
	}

	seen := "its geometries come from " + paired + ", although its own schema has " + own
	level := Warn
	fix := []Step{step(Do, "unless %s has its features, set outboxes[%d].feature.table to %s, and run the SQL of tidegate init --sql again", paired, i, own)}
	switch c, err := comparePairing(ctx, f.sql, f.tables, o, own); {
	case 2*c.against > c.features:
		level = Fail
		seen += fmt.Sprintf("; %d of the %d features of its newest events do not fit %s", c.against, c.features, paired)
	case pgerr.Is(err, pgerr.InsufficientPrivilege):
		seen += ", which role " + f.database.role + " may not read"
		fix = append(fix, step(Do, "to compare both, run tidegate doctor with a role that may read them"))
	case err != nil:
		seen += ", and they cannot be compared: " + oneLine(err)
	case c.paired > c.own:
		return nil
	case c.own > c.paired && 2*c.own > c.features:
		level = Fail
		seen += fmt.Sprintf("; the features of its newest events fit that one better: %d of %d, against %d", c.own, c.features, c.paired)
	}

	finding := found(level, seen, fix...)
	finding.Why = "events may get the geometries of another tenant"
	return one(finding)
}

// pairing counts the features that the newest events name.
type pairing struct {
	features    int
	paired, own int // those that each table has in an event's version
	// against is only set if the own table has rows, and may not be read. It counts the features that the paired table has in too low a
	// version, or that it lacks although none of its rows was deleted.
	against int
}

// comparePairing looks for the features of the newest events in the configured table, and in own.
func comparePairing(ctx context.Context, sql *pgx.Conn, tables map[string]*tableFacts, o *source.Outbox, own string) (p pairing, err error) {
	outbox := tables[o.Table.Name].outbox
	table, err := evidence.Of(ctx, sql, outbox)
	if err != nil {
		return p, err
	}
	features, err := table.Features(ctx, outbox.Binding)
	if err != nil {
		return p, err
	}

	c := o.Config.Feature
	inPaired, err := table.FitOf(ctx, features, c.Table, c.ID, c.Version)
	if err != nil {
		return p, err
	}
	inOwn, err := table.FitOf(ctx, features, own, c.ID, c.Version)
	p = pairing{features: len(features), paired: inPaired.Same, own: inOwn.Same}
	if !pgerr.Is(err, pgerr.InsufficientPrivilege) {
		return p, err
	}

	// The role has only the grants for the paired table. Statistics that cannot be read show nothing.
	if live, _, _ := table.Statistics(ctx, own); live > 0 {
		p.against = inPaired.Older
		if _, deleted, err := table.Statistics(ctx, c.Table); err == nil && deleted == 0 {
			p.against += p.features - inPaired.Found
		}
	}
	return p, err
}

// hasColumn reports whether a table exists, and has a column.
func hasColumn(ctx context.Context, sql *pgx.Conn, table, name string) bool {
	columns, _ := outboxsql.Columns(ctx, sql, table) // a missing table has none
	return slices.ContainsFunc(columns, func(c event.Column) bool { return c.Name == name })
}
