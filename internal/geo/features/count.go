package features

import (
	"bytes"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// DirectChanges counts what the open transaction does to the features of one table, unless an outbox row of the same transaction
// announces changes of that table. This makes imports and edits by a desktop GIS visible.
type DirectChanges struct {
	counts    [len(ChangeKinds)]int
	announced bool
	deleted   []byte // the id of the feature that the last change deleted
}

const (
	created = iota
	changed
	removed
)

// ChangeKinds are the values of the metric's label.
var ChangeKinds = [...]string{created: "created", changed: "changed", removed: "removed"}

// Announce records that an outbox row of the transaction is about a feature of the table.
func (d *DirectChanges) Announce() { d.announced = true }

// Add counts a change. A row that moves to another partition is deleted there and inserted here: one change.
func (d *DirectChanges) Add(at Columns, m *decoder.Message) {
	if m.Kind == decoder.KindDelete {
		d.counts[removed]++
		d.deleted = append(d.deleted[:0], at.idOf(m.Old)...)
		return
	}
	kind := changed
	if m.Kind == decoder.KindInsert {
		if len(d.deleted) > 0 && bytes.Equal(d.deleted, at.idOf(m.New)) {
			d.counts[removed]--
		} else {
			kind = created
		}
	}
	d.counts[kind]++
	d.deleted = d.deleted[:0]
}

// End ends the transaction and adds its counts to the metric.
func (d *DirectChanges) End(metric *prometheus.CounterVec) {
	for kind, n := range d.counts {
		if n > 0 && !d.announced {
			metric.WithLabelValues(ChangeKinds[kind]).Add(float64(n))
		}
	}
	*d = DirectChanges{deleted: d.deleted[:0]}
}
