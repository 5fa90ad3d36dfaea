package merge

import (
	"hash/maphash"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// MostDigests is how many of a transaction's rows that have left the window are still recognized in an update.
const MostDigests = 100_000

// Stale is a row whose event lacks an update, because it had left the window by then.
type Stale struct {
	// Outbox is the configured name of its table.
	Outbox, ID string
	// Changed names the columns that differ.
	Changed []string
}

// digests holds what was published of the rows that have left the window.
type digests struct {
	byKey map[uint64]digest
	// columns holds a digest for each mapped column of each row. An update does not send all columns.
	columns []uint32
	stale   []Stale
}

type digest struct {
	table *Table
	// at is the index of the row's first column in digests.columns.
	at       int
	selected bool
}

func (d *digests) add(t *Table, key uint64, values decoder.Tuple) {
	if key == 0 || len(d.byKey) >= MostDigests {
		return
	}
	if d.byKey == nil {
		d.byKey = map[uint64]digest{}
	}
	d.byKey[key] = digest{t, len(d.columns), t.selects(values)}
	for _, i := range t.mapped {
		d.columns = append(d.columns, digestOf(values[i]))
	}
}

func digestOf(v decoder.Value) uint32 {
	return uint32(maphash.Bytes(seed, v.Data)) + uint32(v.Kind) //nolint:gosec // a part of the hash is enough
}

// update notes it if an update changes the event of a row that has left the window. With isPartial, a value that is missing may have changed.
func (d *digests) update(t *Table, key uint64, values decoder.Tuple, isPartial bool) {
	was, known := d.byKey[key]
	if !known {
		return
	}
	isEvent := was.selected || t.selects(values)
	isReported := slices.ContainsFunc(d.stale, func(s Stale) bool { return s.Outbox == t.name })
	if !isEvent || isReported {
		return
	}

	var changed []string
	scrubs := t.isScrubbed(values)
	for n, column := range was.table.mapped {
		name := was.table.relation.Columns[column].Name
		i := t.index(name)
		if i < 0 {
			continue
		}
		mayDiffer := isPartial || !t.keepsValue(values, i, scrubs)
		if mayDiffer && digestOf(values[i]) != d.columns[was.at+n] {
			changed = append(changed, name)
		}
	}
	if changed != nil {
		d.stale = append(d.stale, Stale{Outbox: t.name, ID: t.idOf(values), Changed: changed})
	}
}
