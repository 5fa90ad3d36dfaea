package oldrows

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/merge"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// keyReader reads the keys of a slot's events. Like a session, it merges updates, and finds an outbox by its name, or else by its OID.
type keyReader struct {
	src  *source.Source
	oids map[uint32]*source.Outbox
	// bound holds the last relation of each OID.
	bound map[uint32]boundRelation
	ev    event.Event

	window merge.Window[*event.Binding]
	// commit is that of the transaction in the window.
	commit decoder.LSN
	each   func(table, key string, commit decoder.LSN) error
	// err is the first error of each.
	err error
}

type boundRelation struct {
	relation *decoder.Relation
	// binding is nil unless the table is an outbox.
	binding *event.Binding
	merged  *merge.Table
}

// newKeyReader returns a reader that calls each for the events that have an id.
func newKeyReader(ctx context.Context, src *source.Source, sql *pgx.Conn, each func(table, key string, commit decoder.LSN) error) (*keyReader, error) {
	tables, err := outboxsql.Survey(ctx, sql, src.OutboxNames())
	r := &keyReader{src: src, oids: map[uint32]*source.Outbox{}, bound: map[uint32]boundRelation{}, each: each}
	r.window.Release = r.release
	for name, t := range tables {
		r.oids[t.Table] = src.Outbox(name)
	}
	return r, err
}

// take takes the next change of the slot. Call end after the last.
func (r *keyReader) take(c slot.Change) error {
	if c.Commit != r.commit && r.end() == nil {
		r.commit = c.Commit
	}
	switch b := r.bind(c.Relation); {
	case b.binding == nil:
	case c.Kind == decoder.KindInsert:
		r.window.Insert(b.merged, c.New, nil, b.binding)
	default:
		r.window.Update(b.merged, c.Message, nil, func(binding **event.Binding) { *binding = b.binding })
	}
	return r.err
}

// end ends the open transaction. The session that sends it reports its stale rows.
func (r *keyReader) end() error {
	r.window.Commit()
	return r.err
}

func (r *keyReader) release(row *merge.Row[*event.Binding]) {
	b := row.Tag
	if r.err != nil || !b.Selects(row.Values) {
		return
	}
	_ = b.Fill(&r.ev, row.Values) // a row that the session will park has a key too
	key := r.ev.Key
	if key == nil && r.ev.ID != nil {
		key = event.AppendKey(nil, r.ev.ID, event.Undated)
	}
	if len(key) > 0 {
		r.err = r.each(b.Table().Name, string(key), r.commit)
	}
}

func (r *keyReader) bind(rel *decoder.Relation) boundRelation {
	b := r.bound[rel.OID]
	if b.relation != rel {
		b = boundRelation{relation: rel}
		if o := cmp.Or(r.src.Outbox(rel.Namespace+"."+rel.Name), r.oids[rel.OID]); o != nil {
			b.binding, _ = o.Table.Bind(rel) // it reads the columns that the relation has
			b.merged = merge.NewTable(rel, b.binding, b.binding.Selects)
		}
		r.bound[rel.OID] = b
	}
	return b
}
