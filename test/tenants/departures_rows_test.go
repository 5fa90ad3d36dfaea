package tenants_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// writeAll inserts rows into each outbox that is there.
func (f *farewell) writeAll(count int) (rows []row) {
	for tenant := range f.tenants {
		if count > 0 && !slices.Contains(f.gone, tenant) && f.renamed != tableOf(tenant) {
			rows = append(rows, f.writeRows(tenant, count)...)
		}
	}
	return rows
}

// writeRows inserts rows of the ordinary aggregates. If the tenant has features, it inserts one of those first, because a slot
// with geometry: wal then sends inserts that are no events.
func (f *farewell) writeRows(tenant, count int) []row {
	if f.drawn.geometry[tenant] != "" && !slices.Contains(f.unplaced, tenant) && f.renamed != featuresOf(tenant) {
		f.exec(f.application, fmt.Sprintf("INSERT INTO %[1]s (id, geom) SELECT max(id) + 1, 'SRID=4326;POINT(2 2)' FROM %[1]s", featuresOf(tenant)))
	}
	return f.insertEvents(tenant, count, fmt.Sprint("n % ", aggregates), "updated")
}

func (f *farewell) insertEvents(tenant, count int, aggregate, eventType string) []row {
	columns, values, id := "aggregate_type, aggregate_id", "'order', "+aggregate, "aggregate_id"
	if f.drawn.geometry[tenant] != "" {
		columns, values, id = "feature_version, feature_id", "1, "+aggregate, "feature_id"
	}
	return f.collect(f.application, tenant, fmt.Sprintf("INSERT INTO %s (%s, event_type) SELECT %s, '%s' FROM generate_series(0, %d - 1) AS n RETURNING id::text, %s::text",
		tableOf(tenant), columns, values, eventType, count, id))
}

// writeUnpublishable commits a row whose subject is too long, and one that has to wait behind it. No other row has their aggregate.
func (f *farewell) writeUnpublishable(tenant int) {
	f.insertEvents(tenant, 1, fmt.Sprint(aggregates), strings.Repeat("x", 4000))
	f.rows = f.rows[:len(f.rows)-1] // it must never be stored
	f.insertEvents(tenant, 1, fmt.Sprint(aggregates), "updated")
	f.rows[len(f.rows)-1].waits = true
}

// parkedOf returns the ID that tidegate parked shows for the parked row of a tenant, or "".
func (f *farewell) parkedOf(tenant int) string {
	_, output := f.command("parked", "list")
	if found := regexp.MustCompile(`(?m)^\s*(\d+)\s+parked\s.*\s` + regexp.QuoteMeta(tableOf(tenant))).FindStringSubmatch(output); found != nil {
		return found[1]
	}
	return ""
}

func (f *farewell) awaitParked(tenant int) (id string) {
	f.await(func() bool { return strings.Contains(f.complaints(), "parked") }, "a row is parked") // cheaper than the command
	f.await(func() bool {
		id = f.parkedOf(tenant)
		return id != ""
	}, "a row of "+tableOf(tenant)+" is parked")
	return id
}

// discardParked discards the parked row of a tenant that has left. A slot then publishes the row behind it. A poller may never have seen either.
func (f *farewell) discardParked(tenant int) {
	id := f.parkedOf(tenant)
	if id == "" && f.mode.Polls() {
		return
	}
	if id == "" {
		id = f.awaitParked(tenant)
	}
	f.succeed("parked", "discard", id, "--yes")
	for i := range f.rows {
		f.rows[i].waits = false
	}
	f.awaitStored(f.due())
}

// discardUnplaced discards the parked rows of a tenant whose tables are gone, until each of its rows is stored, discarded, or lost with a
// polled table. A discarded row must never be stored.
func (f *farewell) discardUnplaced(tenant int) {
	table := tableOf(tenant)
	for i := range f.rows {
		f.rows[i].waits = false
	}
	f.await(func() bool {
		settled := true
		for _, entry := range env.Parked(f, f.Admin, env.Source) {
			switch {
			case entry.Table != table:
			case entry.State == parking.Discarded:
				f.rows = slices.DeleteFunc(f.rows, func(r row) bool { return strings.Contains(r.id, table+"/"+entry.ID) })
			case entry.State.Unresolved():
				settled = false
			}
		}
		if !settled {
			f.command("parked", "discard", "--table", table, "--yes") // the next turn shows the result
		}
		return settled && !slices.Contains(tablesOf(f.stream.lacking(f.due())), table)
	}, "the rows of "+table+" are stored or discarded")
}

// due returns the rows that must be stored by now.
func (f *farewell) due() []row {
	return slices.DeleteFunc(slices.Clone(f.rows), func(r row) bool { return r.mayBeLost || r.waits })
}
