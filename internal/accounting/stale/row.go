package stale

import (
	"hash/maphash"
	"slices"
	"strconv"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// row is a sampled insert.
type row struct {
	tx *transaction
	// binding has read the insert, and reads the committed row too. So a column that only the table has makes no difference.
	binding *event.Binding
	id      string
	// keys has the value of each column by which the row can be looked for, and "" for one that is NULL or too long.
	keys []string
	// size is that of all values, in bytes.
	size     int
	inserted digest
	// tries counts the looks that could not compare the row.
	tries int
}

// longestKey is enough for a number, a time or a uuid, in bytes.
const longestKey = 64

// newRow returns nil for an insert that is parked, which is reported anyway, and for one whose id cannot be looked for.
func newRow(o *source.Outbox, b *event.Binding, values decoder.Tuple) *row {
	inserted, err := digestOf(o, b, values)
	if err != nil {
		return nil
	}
	id := string(outboxsql.IDIn(b, values))
	if id == "" || !outboxsql.IsListable(id) {
		return nil
	}
	r := &row{binding: b, id: id, inserted: inserted, keys: make([]string, len(values))}
	for i, v := range values {
		r.size += len(v.Data)
		if len(v.Data) <= longestKey {
			r.keys[i] = string(v.Data)
		}
	}
	return r
}

// key returns the inserted value of a column, or "".
func (r *row) key(column string) string {
	if i := slices.IndexFunc(r.binding.Columns(), func(c event.Column) bool { return c.Name == column }); i >= 0 {
		return r.keys[i]
	}
	return ""
}

// partNames names the parts of a digest for an operator, in the order of digestOf.
var partNames = [...]string{"payload", "event type", "aggregate", "version", "headers or subject", "place", "created_at"}

// digest stands for what is published of a row. It is zero if outboxes[].only excludes the row.
type digest struct {
	selected bool
	parts    [len(partNames)]uint64
}

var seed = maphash.MakeSeed()

// digestOf hashes the event of a row, and not its columns: a JSON member that the mapping does not read may change. The error says why the
// row cannot be published. The digest then has what could be read.
func digestOf(o *source.Outbox, b *event.Binding, values decoder.Tuple) (digest, error) {
	if !b.Selects(values) {
		return digest{}, nil
	}
	var ev event.Event
	err := b.Fill(&ev, values)

	headers := [][]byte{ev.Headers, ev.Traceparent, ev.Tracestate}
	for i := range len(o.Table.Headers) + len(o.Table.Carried) {
		headers = append(headers, ev.HeaderValue(i))
	}
	var created []byte
	if o.Table.Kind == event.KindFeature || o.Config.Format == "cloudevents" { // otherwise it can only be in the key
		created = strconv.AppendInt(nil, ev.CreatedAt.UnixMicro(), 10)
	}
	return digest{true, [...]uint64{
		hash(ev.Payload),
		hash(ev.EventType),
		hash(ev.AggregateType, ev.AggregateID),
		hash(ev.Version, ev.SchemaVersion),
		hash(headers...),
		hash(ev.RoutingKey, ev.PreviousKey, ev.PreviousPlace),
		hash(ev.Key, created),
	}}, err
}

func hash(values ...[]byte) uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	for _, v := range values {
		maphash.WriteComparable(&h, len(v))
		_, _ = h.Write(v) // it never fails
	}
	return h.Sum64()
}

// differences names what other has changed.
func (d digest) differences(other digest) (names []string) {
	if d.selected != other.selected {
		return []string{"match with outboxes[].only"}
	}
	for i, name := range partNames {
		if d.parts[i] != other.parts[i] {
			names = append(names, name)
		}
	}
	return names
}
