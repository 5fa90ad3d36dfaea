package tenants_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// shortDepartures are the seeds of the short form. Choose them again after a change of drawDepartures.
var shortDepartures = []uint64{
	1, // while the bridge is down, with a parked row, beside a renamed outbox
	4, // features, kills and parked rows
}

// Each seed runs with a slot and with polling. SEED, SEEDS and PROGRAM are those of TestTroubleOfOneOutboxStaysWithIt.
func TestADepartureStopsNoOtherTenant(t *testing.T) {
	part := testkit.PartOf(t)
	for _, seed := range seeds(t, shortDepartures) {
		for _, kind := range []string{"slot", "poll"} {
			part.Run(fmt.Sprintf("%s-seed-%d", kind, seed), func(t *testing.T) {
				t.Parallel()
				f := newFarewell(t, seed, drawDepartures(seed, kind == "poll"))
				f.prepare()
				for _, d := range f.drawn.leaving {
					f.depart(d)
				}
				f.finish()
			})
		}
	}
}

// farewell is a history in which tenants leave.
type farewell struct {
	*history
	drawn departures
	// gone are the tenants whose outbox is dropped. listed are those of them that are still in the configuration.
	gone, listed []int
	// unplaced are the tenants that have begun to leave, so that their features may be gone.
	unplaced []int
	// renamed is the table that has another name now, or "".
	renamed string
	// suspects are the tenants that have left, or had a table renamed. The bridge may complain of no other.
	suspects []int
}

func (p departures) entry(tenant int) string {
	keys := ""
	if geometry := p.geometry[tenant]; geometry != "" {
		keys = fmt.Sprintf(", kind: feature, geometry: %s, feature: {table: %s, collection: order}", geometry, featuresOf(tenant))
	}
	return fmt.Sprintf("  - {table: %s, subject: \"outbox.t%d.{event_type}\"%s}\n", tableOf(tenant), tenant, keys)
}

func newFarewell(t *testing.T, seed uint64, p departures) *farewell {
	o := env.Options{Mode: p.mode, Config: config}
	if !p.mode.Polls() {
		o.Config = "slot: {verify_interval: 1s}" + o.Config
	}
	o.Migrations.CreatePostGIS = len(p.geometry) > 0
	for tenant := range p.tenants {
		o.Config += p.entry(tenant)
		like := "outbox"
		o.Setup += fmt.Sprintf("CREATE SCHEMA t%d;", tenant)
		if p.geometry[tenant] != "" {
			like = "feature_outbox"
			o.Setup += fmt.Sprintf(`CREATE TABLE %[1]s (LIKE features INCLUDING ALL);
				INSERT INTO %[1]s (id, geom) SELECT generate_series(0, %[2]d), 'SRID=4326;POINT(1 1)';`, featuresOf(tenant), aggregates)
		}
		o.Setup += fmt.Sprintf("CREATE TABLE %s (LIKE %s INCLUDING ALL);", tableOf(tenant), like)
	}
	return &farewell{history: openHistory(t, plan{mode: p.mode, tenants: p.tenants}, o, p, seed), drawn: p}
}

// prepare starts the source, and lets it publish a row of each outbox.
func (f *farewell) prepare() {
	f.AwaitActive(f, f.start().Process)
	f.stream = watch(f, f.JS)
	f.startAll()
	f.awaitStored(f.writeAll(1))
	f.awaitReady()
}

func (f *farewell) startAll() {
	for len(f.instances) < f.drawn.instances {
		f.start()
	}
}

// depart lets a tenant leave, and checks that the others go on.
func (f *farewell) depart(d departure) {
	f.tell("DEPARTURE: %s", d)
	f.suspects = append(f.suspects, d.tenant)
	if d.parked && d.moment != whileDown { // otherwise the bridge meets the row only after the drop
		f.writeUnpublishable(d.tenant)
		f.awaitParked(d.tenant)
	}
	f.drop(d)
	f.startAll()

	if f.renamed != "" {
		f.meetRename(d)
	}
	if d.way == featuresFirst {
		// The outbox is still there, so its events must be parked with polling too.
		f.writeAll(1)
		f.awaitParked(d.tenant)
		f.exec(f.application, f.dropSchema(d.tenant))
	}
	hasFeatures := f.drawn.geometry[d.tenant] != ""
	if hasFeatures && d.way != outboxFirst {
		f.discardUnplaced(d.tenant)
	}
	f.awaitOthers()
	if d.way == outboxFirst {
		f.exec(f.application, f.dropSchema(d.tenant))
		f.awaitOthers()
	}

	if hasFeatures {
		f.discardUnplaced(d.tenant)
	} else if d.parked {
		f.discardParked(d.tenant)
	}
	if d.unlists {
		f.unlist()
	}
}

// drop commits the last rows of a tenant among those of the others, and drops the first of its tables. It ends the bridge at d.moment.
func (f *farewell) drop(d departure) {
	if d.moment == whileDown {
		f.end(stopped, true)
		if d.parked {
			f.writeUnpublishable(d.tenant)
		}
	}
	if !d.together {
		f.exec(f.application, "BEGIN")
		rows := f.writeAll(d.pending)
		f.exec(f.application, "COMMIT")
		if d.moment == afterAKill { // some rows are stored then, but no checkpoint or mark says so
			f.awaitSome(rows)
		}
	}
	if d.moment == afterAKill {
		f.end(killed, true)
	}

	f.exec(f.application, "BEGIN; SET CONSTRAINTS ALL IMMEDIATE") // a table whose trigger has yet to run cannot be dropped
	var rows []row
	if d.together {
		rows = f.writeAll(d.pending)
	}
	if d.renamed != "" {
		f.renamed, f.suspects = d.renamed, append(f.suspects, d.renamedTenant)
		f.writeRows(d.renamedTenant, 1)
		f.exec(f.application, "ALTER TABLE "+d.renamed+" RENAME TO away")
	}
	switch d.way {
	case wholeSchema:
		f.exec(f.application, f.dropSchema(d.tenant))
	case outboxFirst:
		f.leave(d.tenant)
		f.exec(f.application, "DROP TABLE "+tableOf(d.tenant))
	case featuresFirst:
		f.exec(f.application, "DROP TABLE "+featuresOf(d.tenant))
	}
	f.exec(f.application, "COMMIT")
	f.unplaced = append(f.unplaced, d.tenant)

	if d.moment == beforeAKill {
		if d.renamed == "" {
			f.awaitSome(slices.DeleteFunc(rows, func(r row) bool { return r.table == tableOf(d.tenant) }))
		}
		f.end(killed, true)
	}
}

// dropSchema returns the statement that drops all that a tenant has left, and notes that its outbox is gone.
func (f *farewell) dropSchema(tenant int) string {
	f.leave(tenant)
	return fmt.Sprintf("DROP SCHEMA t%d CASCADE", tenant)
}

// leave notes that the outbox of a tenant is being dropped. A poller loses its pending rows, and a slot does not.
func (f *farewell) leave(tenant int) {
	if slices.Contains(f.gone, tenant) {
		return
	}
	f.gone, f.listed = append(f.gone, tenant), append(f.listed, tenant)
	for i, r := range f.rows {
		f.rows[i].mayBeLost = r.mayBeLost || f.mode.Polls() && r.table == tableOf(tenant)
	}
}

// meetRename checks that the bridge does not take a rename for a drop, and then undoes the rename.
func (f *farewell) meetRename(d departure) {
	outbox := tableOf(d.renamedTenant)
	isDrift := f.renamed == outbox && !f.mode.Polls()
	if isDrift {
		f.awaitExits(7, outbox)
	} else {
		var held []row
		if f.renamed != outbox {
			held = f.writeRows(d.renamedTenant, 1)
		}
		f.awaitStored(slices.DeleteFunc(f.writeAll(1), func(r row) bool { return r.table == outbox || r.table == tableOf(d.tenant) }))
		f.awaitNamed(d.renamedTenant)
		if len(f.stream.lacking(held)) < len(held) {
			f.Fatalf("an event of %s is published while its features have another name", outbox)
		}
	}

	_, name, _ := strings.Cut(f.renamed, ".")
	f.exec(f.application, fmt.Sprintf("ALTER TABLE t%d.away RENAME TO %s", d.renamedTenant, name))
	f.renamed = ""
	f.tell("the rename is undone")
	if isDrift {
		f.AwaitSessionsEnded(f)
		f.succeed("recover", "--yes")
		f.startAll()
	}
}

// awaitOthers checks that the remaining tenants go on, and that the bridge names those that have left.
func (f *farewell) awaitOthers() {
	f.writeAll(1)
	f.awaitStored(f.due())
	f.awaitReady()
	for _, tenant := range f.listed {
		f.awaitNamed(tenant)
	}
	f.awaitStored(f.writeAll(1)) // the first rows may have passed before the bridge met the drop
}

// unlist removes the entries of the tenants that have left, once the bridge advises that.
func (f *farewell) unlist() {
	f.await(func() bool { return !strings.Contains(f.complaints(), "may still have") }, "the slot has passed the drops")
	f.end(stopped, true)
	for _, tenant := range f.listed {
		f.Config = strings.Replace(f.Config, f.drawn.entry(tenant), "", 1)
	}
	f.listed = nil
	f.startAll()
	f.awaitOthers()
}

// finish checks that nothing is left of the departures, and audits the stream.
func (f *farewell) finish() {
	if len(f.listed) > 0 {
		f.unlist()
	}
	f.await(func() bool { return f.complaints() == "" }, "the bridge needs no attention")
	f.end(stopped, true)

	stored, _ := f.Stored()
	f.await(func() bool { return f.stream.count() >= int(stored) }, "the stream is read")
	f.checkRows()
	f.checkGeometries()
	for _, i := range f.started {
		f.checkLog(i.Log())
	}
}

func (f *farewell) succeed(args ...string) string {
	f.Helper()
	code, output := f.command(args...)
	if code != 0 {
		f.Fatalf("%s exits with code %d: %s", args, code, output)
	}
	return output
}
