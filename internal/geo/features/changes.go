package features

import (
	"bytes"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Changes holds the geometries of features that the open transaction has written. Its memory is bounded: of a transaction that
// changes more than fits, it holds the latest geometries, and the very last one even if that alone is up to four times the limit.
type Changes struct {
	limit, size int64               // in bytes
	versions    map[string]*Version // by feature and version; also by feature alone: its latest
	histories   map[string]*history // by feature
	order       []*Version          // the oldest first
	missed      bool                // a change of the transaction was too large to read: earlier geometries are unknown from then on
	key         []byte              // reused
}

// Version is the geometry of a feature at one version. It never changes, so rows keep it after Changes has dropped it.
type Version struct {
	Geometry []byte // as PostgreSQL writes it; nil: null
	Values   []byte // its properties: see lookup.Row

	key     string
	feature int // the length of key's part that names the feature alone
}

// Key identifies the feature and its version.
func (v *Version) Key() string { return v.key }

// versionOverhead is the memory of a Version in addition to its bytes. It was measured, and includes two entries in the map.
const versionOverhead = 200

func (v *Version) size() int64 {
	return int64(len(v.key)+len(v.Geometry)+cap(v.Values)) + versionOverhead
}

// NewChanges returns Changes that hold up to so many bytes.
func NewChanges(limit int64) Changes { return Changes{limit: limit} }

// Size returns the memory that is held, in bytes.
func (c *Changes) Size() int64 { return c.size }

// Missed records that a change was too large to read.
func (c *Changes) Missed() { c.missed = true }

// Add takes a change of a feature and returns its Version after the change, whose Geometry is nil for NULL. It returns nil for a delete,
// for a row without an id, and if the geometry or a property is unknown. In the last case it also forgets the feature's latest Version,
// which is out of date. It copies what it keeps of m.
func (c *Changes) Add(at Columns, m *decoder.Message) *Version {
	c.remember(at, m)
	if m.Kind == decoder.KindDelete {
		return nil
	}
	id := at.idOf(m.New)
	if id == nil {
		return nil
	}

	key, feature := appendKey(c.key[:0], at.Table, id, m.New[at.versionAt].Data)
	c.key = key
	geometry, known := c.geometryAfter(at, m, id)
	values, sent := at.valuesOf(m.New)
	if !known || !sent {
		delete(c.versions, string(key))
		delete(c.versions, string(key[:feature]))
		return nil
	}

	v := &Version{key: string(key), feature: feature, Geometry: geometry, Values: values}
	if c.versions == nil {
		c.versions = map[string]*Version{}
	}
	c.versions[v.key], c.versions[v.key[:feature]] = v, v
	c.hold(v)
	return v
}

// FillUnchanged completes the new row of an update. PostgreSQL does not send a value that is stored out of line and that the update left
// alone. That may also be the id: next to a large geometry, PostgreSQL stores a text of 24 bytes out of line. If the old row was sent, it has
// the value.
func FillUnchanged(m *decoder.Message) {
	for i, old := range m.Old {
		if i < len(m.New) && m.New[i].Kind == decoder.ValueUnchanged && old.Data != nil {
			m.New[i] = old
		}
	}
}

// geometryAfter returns a feature's geometry after a change. If it is unchanged and was not sent, it may be known from an earlier change of
// the transaction.
func (c *Changes) geometryAfter(at Columns, m *decoder.Message, id []byte) (geometry []byte, known bool) {
	if v := m.New[at.geometryAt]; v.Kind != decoder.ValueUnchanged {
		return bytes.Clone(v.Data), true
	}
	if m.OldKind != decoder.OldNone {
		id = at.idOf(m.Old)
	} else if !at.keyed { // the feature may have had another id
		return nil, false
	}
	key, _ := appendKey(nil, at.Table, id, nil)
	if v := c.versions[string(key)]; v != nil {
		return v.Geometry, true
	}
	return nil, false
}

// Find returns the geometry that the transaction has written for a feature at a version. If there is none yet, Find returns the
// key of the Version to wait for.
func (c *Changes) Find(t *Table, id, version []byte) (v *Version, awaited string) {
	c.key, _ = appendKey(c.key[:0], t, id, version)
	if v := c.versions[string(c.key)]; v != nil {
		return v, ""
	}
	return nil, string(c.key)
}

// hold counts a version's memory, and drops the oldest ones beyond the limit.
func (c *Changes) hold(v *Version) {
	c.order = append(c.order, v)
	c.size += v.size()

	// The newest version stays even beyond the limit, unless it alone needs more than four times as much.
	for c.size > c.limit && (len(c.order) > 1 || c.size > 4*c.limit) {
		c.dropOldest()
	}
}

// dropOldest frees the oldest Version. A map entry is deleted only if it still refers to that one: a later change may have replaced it.
func (c *Changes) dropOldest() {
	oldest := c.order[0]
	c.order[0] = nil
	c.order = c.order[1:]
	c.size -= oldest.size()
	for _, key := range []string{oldest.key, oldest.key[:oldest.feature]} {
		if c.versions[key] == oldest {
			delete(c.versions, key)
		}
	}
	if h := c.histories[oldest.key]; h != nil && h.before == oldest {
		delete(c.histories, oldest.key)
	}
}

// keptCapacity is how many entries the maps may have had to be reused. Clearing large ones would slow down each small transaction
// that follows.
const keptCapacity = 64

// Reset ends the transaction.
func (c *Changes) Reset() {
	if len(c.order) > keptCapacity {
		*c = Changes{limit: c.limit, key: c.key}
		return
	}
	clear(c.versions)
	clear(c.histories)
	clear(c.order)
	c.order, c.size, c.missed = c.order[:0], 0, false
}

// appendKey appends the key of a feature, at a version unless that is nil, and returns the length of the part that names the feature
// alone. Texts of PostgreSQL contain no zero byte.
func appendKey(dst []byte, t *Table, id, version []byte) (key []byte, feature int) {
	dst = append(append(dst, byte(t.Number>>8), byte(t.Number)), id...)
	feature = len(dst)
	if version != nil {
		dst = append(append(dst, 0), version...)
	}
	return dst, feature
}
