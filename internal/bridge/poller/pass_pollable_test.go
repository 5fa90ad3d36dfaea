package poller

import (
	"log/slog"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// readyChores returns chores without connections, whose only table may be polled.
func readyChores() (*lead, *table) {
	w, b := batchOf()
	b.progress, b.agreed, b.as.Table = &progress{}, true, b.Table.Name
	w.tables, w.full = []*table{b.table}, &fullStreams{}
	w.setbacks = &setbacks{health: health.NewHealth(0), log: slog.New(slog.DiscardHandler), byTable: map[string]setback{}}
	return withChores(w), b.table
}

func TestWhatKeepsWorkersAndRequestsFromATable(t *testing.T) {
	for name, c := range map[string]struct {
		change                 func(*lead, *table)
		pollable, requestWaits bool
	}{
		"nothing":                     {change: func(*lead, *table) {}, pollable: true},
		"another mapping is recorded": {change: func(_ *lead, t *table) { t.agreed = false }, requestWaits: true},
		"a record is damaged":         {change: func(_ *lead, t *table) { t.paused = true }, requestWaits: true},
		"earlier ids are not known":   {change: func(_ *lead, t *table) { t.as.Table = "" }},
		// visit leaves such a table out before it asks isPollable.
		"it is locked": {change: func(c *lead, t *table) { c.setbacks.lock(t.Table.Name, true, true) }, pollable: true, requestWaits: true},
	} {
		p, outbox := readyChores()
		c.change(p, outbox)
		if got := p.isPollable(outbox); got != c.pollable {
			t.Errorf("%s: it may be polled: %t", name, got)
		}
		if got := p.chores.requests.awaitsMapping(outbox.Table.Name); got != c.requestWaits {
			t.Fatalf("%s: a request waits: %t", name, got)
		}
		if !c.requestWaits {
			continue
		}
		publish := &request{Request: &parking.Request{Action: parking.Publish, Table: outbox.Table.Name}}
		if changed, done, err := p.chores.requests.carryOutRequest(t.Context(), publish); changed || done || err != nil {
			t.Errorf("%s: the request has made progress: %t, is done: %t, error: %v", name, changed, done, err)
		}
	}
}
