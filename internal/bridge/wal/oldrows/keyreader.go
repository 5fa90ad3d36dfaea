package oldrows

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// keyReader reads the keys of a slot's inserts. Like a session, it finds an outbox by its name, or else by its OID.
type keyReader struct {
	src  *source.Source
	oids map[uint32]*source.Outbox
	// bound holds the last relation of each OID.
	bound map[uint32]boundRelation
	ev    event.Event
}

type boundRelation struct {
	relation *decoder.Relation
	// binding is nil unless the table is an outbox.
	binding *event.Binding
}

func newKeyReader(ctx context.Context, src *source.Source, sql *pgx.Conn) (*keyReader, error) {
	tables, err := outboxsql.Survey(ctx, sql, src.OutboxNames())
	r := &keyReader{src: src, oids: map[uint32]*source.Outbox{}, bound: map[uint32]boundRelation{}}
	for name, t := range tables {
		r.oids[t.Table] = src.Outbox(name)
	}
	return r, err
}

// of returns the table and the key of an insert. The key is "" if the insert is no event, or has no id.
func (r *keyReader) of(row slot.Insert) (table, key string) {
	b := r.bind(row.Relation)
	if b == nil || !b.Selects(row.Values) {
		return "", ""
	}
	_ = b.Fill(&r.ev, row.Values) // a row that the session will park has a key too
	if r.ev.Key == nil && r.ev.ID != nil {
		return b.Table().Name, string(event.AppendKey(nil, r.ev.ID, event.Undated))
	}
	return b.Table().Name, string(r.ev.Key)
}

func (r *keyReader) bind(rel *decoder.Relation) *event.Binding {
	b := r.bound[rel.OID]
	if b.relation != rel {
		b = boundRelation{relation: rel}
		if o := cmp.Or(r.src.Outbox(rel.Namespace+"."+rel.Name), r.oids[rel.OID]); o != nil {
			b.binding, _ = o.Table.Bind(rel) // it reads the columns that the relation has
		}
		r.bound[rel.OID] = b
	}
	return b.binding
}
