package pipeline

import (
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/merge"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// tableRole says why the slot sends a table. That decides whether its inserts count in outbox positions, which must be the same each
// time that a transaction is sent: see receiver.position. For example, a transaction inserts a feature and then an outbox row. That row
// must have index 0, whether or not the session reads the features' publication.
type tableRole uint8

const (
	// roleCounted is a table of the outboxes' publication. Its inserts count, even if it is not configured as an outbox.
	roleCounted tableRole = iota
	// roleFeaturesOnly is a table that is sent for its geometries. Its inserts do not count.
	roleFeaturesOnly
	// rolePublishedTable is a table that is taken to come by the tables' publication. Its inserts count in the transactions that are
	// always sent with that publication.
	rolePublishedTable
	// roleUnknown is a table that no publication had when the session began. Its inserts from before then count. A later one ends
	// the session, so that the next session reads the publications again.
	roleUnknown
)

// roleOf returns the role of a table whose name no outbox has. hasTables says whether the session has published tables.
func roleOf(name string, published source.PublishedTables, hasTables bool) tableRole {
	onlyOnePublication := published.Counted == nil
	counted, listed := published.Counted[name]
	mayBeNewFeaturesTable := published.Others != nil && !published.Others[name]
	switch {
	case onlyOnePublication, counted:
		return roleCounted
	case listed:
		return roleFeaturesOnly
	case hasTables && !mayBeNewFeaturesTable:
		return rolePublishedTable
	}
	return roleUnknown
}

// tableBinding is a table as its last Relation message describes it.
type tableBinding struct {
	relation *decoder.Relation
	role     tableRole

	// outbox and binding are nil unless the table is a configured outbox.
	outbox  *source.Outbox
	binding *event.Binding
	// merged is the outbox for the receiver's window.
	merged *merge.Table
	// drift says why the outbox cannot be read with these columns, or is nil. binding then reads those that it can.
	drift error
	// older means that binding also has the columns that were added to the table after relation.
	older bool
	// formerName means that relation has a name that the outbox had before the session began.
	formerName bool
	// announces holds the counts of the features table that the outbox's rows are about.
	announces *features.DirectChanges

	// features is nil unless geometries are taken from this table's changes.
	features []features.Columns
	// direct holds the counts of this features table.
	direct *features.DirectChanges
}

// bind returns the binding of a relation. It creates one if the relation is new or has changed, for example by ALTER TABLE. The result is
// never nil. An outbox is found by its name, or else by its OID. In the latter case it was renamed, and its rows are parked, unless it has
// got its name back.
func (r *receiver) bind(rel *decoder.Relation) *tableBinding {
	last := r.bindings[rel.OID]
	same := last != nil && last.relation == rel
	// The server does not describe a partitioned table again when it gets its name back.
	renamedBack := same && last.formerName && r.begin.FinalLSN >= r.namedAt
	if same && !renamedBack {
		return last
	}

	name := rel.Namespace + "." + rel.Name
	b := &tableBinding{relation: rel, outbox: r.outboxes[name]}
	for _, f := range r.featureTables {
		if p, ok := f.Columns(rel); ok && f.Name == name {
			b.features = append(b.features, p)
		}
	}
	if b.outbox == nil {
		b.role = roleOf(name, r.published, len(r.tables) > 0)
	}
	if renamedBack {
		b.outbox = r.oids[rel.OID]
	}

	switch {
	case b.outbox != nil:
		b.binding, b.drift = b.outbox.Table.Bind(rel)
		r.bindOlder(b)
	case r.oids[rel.OID] != nil:
		b.outbox = r.oids[rel.OID]
		b.binding, _ = b.outbox.Table.Bind(rel)
		b.drift = &event.SchemaError{Table: b.outbox.Table.Name, Reason: "it was renamed to " + name}
		b.formerName = r.begin.FinalLSN < r.namedAt
	case r.removed[rel.OID] != nil:
		b.outbox = r.removed[rel.OID]
		b.binding, _ = b.outbox.Table.Bind(rel)
		b.drift = &event.SchemaError{
			Table:  b.outbox.Table.Name,
			Reason: "it was dropped, and left outboxes before this row was published: list it there again and restart the bridge, or discard the row",
		}
	case b.role == roleFeaturesOnly, b.features != nil: // it is sent for its geometries
	case b.role == rolePublishedTable, r.tables[rel.OID] != nil: // it is sent for its changes
	case !r.warned[name]:
		r.warned[name] = true
		r.log.Warn("publication has a table that is not configured as an outbox; its rows are not published", "table", name)
	}
	// The role was found by name. A renamed outbox must not keep one with which its rows would be left out.
	if b.outbox != nil && b.role != roleUnknown {
		b.role = roleCounted
	}
	r.warnUnmapped(last, b)

	if b.outbox != nil {
		b.merged = merge.NewTable(rel, b.binding, b.selects)
	}
	if b.outbox != nil && b.outbox.FeatureTable != nil {
		b.announces = r.directChangesOf(b.outbox.FeatureTable.Name)
	}
	if b.features != nil {
		b.direct = r.directChangesOf(name)
	}
	r.bindings[rel.OID] = b
	return b
}

// bindOlder corrects the binding of rows that were written before their table got a mapped column. If the table keeps its rows, they
// are still parked, because a migration may have filled the column there.
func (r *receiver) bindOlder(b *tableBinding) {
	table := b.outbox.Table
	now := r.columns[b.outbox]
	lacked := outboxsql.LackedColumn(b.drift, b.binding.Columns())
	if lacked == "" || now == nil || r.begin.FinalLSN >= r.namedAt {
		return
	}
	binding := outboxsql.BindOlder(table, b.binding.Columns(), now)
	if binding == nil || b.outbox.Config.Rows != "deleted" {
		b.drift = &event.SchemaError{
			Table: table.Name, Column: lacked,
			Reason: "the table has it now, but the slot sent this older row without it: run tidegate parked retry --all",
		}
		return
	}
	r.log.Warn("rows are older than a mapped column, which counts as NULL in them", "table", table.Name, "column", lacked)
	b.binding = binding
	b.drift = nil
	b.older = true
}

// complete returns the values of an insert, with one for each column of the binding.
func (b *tableBinding) complete(values decoder.Tuple) decoder.Tuple {
	if b.older {
		return outboxsql.WithNulls(b.binding, values)
	}
	return values
}

// selects reports whether outboxes[].only includes a row.
func (b *tableBinding) selects(values decoder.Tuple) bool {
	return b.binding.Selects(b.complete(values))
}

// warnUnmapped logs the columns that an outbox has lost although it can still be read: those that were found by their default names.
func (r *receiver) warnUnmapped(before, now *tableBinding) {
	wasOutbox := before != nil && before.binding != nil
	isReadable := now.binding != nil && now.drift == nil
	if !wasOutbox || !isReadable {
		return
	}
	for _, name := range before.binding.Mapped() {
		if !slices.Contains(now.binding.Mapped(), name) {
			r.log.Warn("an optional column can no longer be read; events lack its value", "table", now.outbox.Table.Name, "column", name)
		}
	}
}

// directChangesOf returns the counts of a features table.
func (r *receiver) directChangesOf(table string) *features.DirectChanges {
	d := r.directChanges[table]
	if d == nil {
		d = &features.DirectChanges{}
		r.directChanges[table] = d
	}
	return d
}
