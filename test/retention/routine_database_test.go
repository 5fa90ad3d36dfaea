package retention_test

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// databaseChanges is the work of a DBA.
var databaseChanges = []change{
	{name: "add-column", do: func(r *routine) {
		name := r.newName("extra")
		r.alter("ALTER TABLE $table ADD "+name+pick(r.history, []string{" text", " float8 DEFAULT random()"}), "ALTER TABLE $table RENAME "+name+" TO old_"+name)
		r.awaitStored()
		r.alter("ALTER TABLE $table DROP old_" + name)
	}},
	statements("rewrite", nil, "ALTER TABLE $table ALTER attempts TYPE bigint USING attempts + 0"),
	statements("retype-id", withLayout(undatedLayout, sharedLayout), "ALTER TABLE $table ALTER $id TYPE bigint"),
	statements("retype-payload", withEvents, "ALTER TABLE $table ALTER $payload TYPE json, ALTER $aggregate_type TYPE varchar(80)"),
	statements("retype-time", withLayout(sharedLayout), "ALTER TABLE $table ALTER $created_at TYPE timestamptz USING $created_at AT TIME ZONE 'UTC'"),
	statements("vacuum", nil, "VACUUM FULL $table", "VACUUM (FREEZE, ANALYZE) $table"),
	statements("cluster", withLayout(ownLayout), "CLUSTER $table USING outbox_pkey"),
	statements("reindex", withLayout(ownLayout, undatedLayout), "REINDEX TABLE CONCURRENTLY $table", "CREATE INDEX CONCURRENTLY ON $table (attempts)"),
	statements("storage", withLayout(ownLayout, undatedLayout),
		"ALTER TABLE $table SET (fillfactor = 80, autovacuum_analyze_threshold = 1000), ALTER $payload SET STORAGE EXTERNAL, REPLICA IDENTITY FULL"),
	{name: "backfill", do: func(r *routine) {
		r.alter(fmt.Sprintf("UPDATE $table SET attempts = 1 WHERE $%s::text::int <= %d", r.layout.number, r.awaitSettled()))
	}},
	{name: "owner", do: func(r *routine) {
		role := r.newName("owner")
		r.alter("CREATE ROLE "+role, "ALTER TABLE $table OWNER TO "+role)
	}},
	{name: "partition", fits: withLayout(sharedLayout), do: (*routine).addPartition},
	{name: "add-created-at", fits: withLayout(undatedLayout), do: (*routine).addCreatedAt},
	renamedColumns("rename-columns", withEvents, ownLayout),
	renamedColumns("rename-feature-columns", withLayout(spatialLayout), spatialLayout),
	{name: "rename-mark", fits: withLayout(sharedLayout), keys: []string{"outboxes[].published.column"}, do: func(r *routine) {
		r.migrate(func() { r.settings["outboxes[].published.column"] = r.renameColumn("status") })
	}},
	{name: "rename-table", keys: []string{"outboxes[].table"}, do: (*routine).renameByGuide},
	{name: "rename-table-unprepared", do: (*routine).renameUnprepared},
	{name: "rename-database", keys: []string{"postgres.url"}, do: (*routine).renameDatabase},
	{name: "restart-postgres", do: func(r *routine) { r.whileDisconnected(func() { r.PG.Restart(r, testkit.Fast) }) }},
	{name: "major-upgrade", do: (*routine).upgradePostgres},
}

var withEvents = withLayout(ownLayout, undatedLayout, sharedLayout)

// statements returns a change that is made beside the bridge, or while it is stopped.
func statements(name string, fits func(*scenario) bool, sql ...string) change {
	return change{name: name, fits: fits, do: func(r *routine) {
		if !r.chance(3) {
			r.alter(sql...)
			return
		}
		r.stopBridge()
		r.writeEvents(3)
		r.alter(sql...)
		r.startBridge()
	}}
}

// alter runs each statement in a transaction of its own.
func (r *routine) alter(statements ...string) {
	for _, sql := range statements {
		r.tell("%s", r.app.expand(sql))
		r.sql("%s", r.app.expand(sql))
	}
}

// addPartition makes an empty partition, to which the application then writes, and renames it.
func (r *routine) addPartition() {
	name := r.newName("jobs")
	values := fmt.Sprintf(" FOR VALUES IN (%d)", r.names)
	r.alter(pick(r.history, [][]string{
		{"CREATE TABLE " + name + " PARTITION OF $table" + values},
		{"CREATE TABLE " + name + " (LIKE $table INCLUDING ALL)", "ALTER TABLE $table ATTACH PARTITION " + name + values},
	})...)
	r.alter(fmt.Sprint("ALTER TABLE $table ALTER part SET DEFAULT ", r.names))
	r.awaitStored()
	r.alter("ALTER TABLE " + name + " RENAME TO present_" + name)
}

// addCreatedAt adds the column in the usual way, which gives the old rows a time that their message ids lack.
func (r *routine) addCreatedAt() {
	if r.isDated() {
		return
	}
	r.alter("ALTER TABLE $table ADD created_at timestamptz NOT NULL DEFAULT now()")
	r.awaitSettled()
	r.deploy(settings{"outboxes[].columns.created_at": "created_at"})
}

// dateRows gives new rows the time that maintain needs. Old rows get none, and so keep their message ids.
func (r *routine) dateRows() {
	if r.isDated() {
		return
	}
	r.alter("ALTER TABLE $table ADD created_at timestamptz", "ALTER TABLE $table ALTER created_at SET DEFAULT now()")
	r.awaitSettled()
	r.deploy(settings{"outboxes[].columns.created_at": "created_at"})
}

// migrate changes names that the configuration has, as the FAQ says: after the backlog is published. The bridge is restarted afterwards.
func (r *routine) migrate(do func()) {
	r.withoutWrites(func() {
		r.awaitSettled()
		r.asApplication(do)
	})
	r.writeEvents(3)
	r.endBridge()
	r.startBridge()
}

func (r *routine) renameColumn(column string) string {
	name := r.newName(column)
	r.alter("ALTER TABLE $table RENAME $" + column + " TO " + name)
	r.app.renamed[column] = name
	return name
}

// renamedColumns returns the change that renames all mapped columns. The fullest layout has each of them.
func renamedColumns(name string, fits func(*scenario) bool, fullest *layout) change {
	c := change{name: name, fits: fits, do: func(r *routine) {
		r.migrate(func() {
			for _, column := range r.layout.mapped {
				r.settings["outboxes[].columns."+column] = r.renameColumn(column)
			}
		})
	}}
	for _, column := range fullest.mapped {
		c.keys = append(c.keys, "outboxes[].columns."+column)
	}
	return c
}

// renameOutbox gives the outbox another name, also in the configuration, and returns the former one.
func (r *routine) renameOutbox(name string) (former string) {
	r.asApplication(func() {
		former = strings.TrimPrefix(r.app.expand("$table"), "public.")
		r.alter("ALTER TABLE $table RENAME TO " + name)
		r.app.renamed["table"], r.settings["outboxes[].table"] = "public."+name, "public."+name
	})
	return former
}

// renameUnprepared renames the outbox beside the writer. If that is refused, it goes back as the error says.
func (r *routine) renameUnprepared() {
	r.stopBridge()
	former := r.renameOutbox(r.newName("renamed"))
	if r.startOrRefuse(former) {
		return
	}
	retries := strings.Contains(r.lastWords(), "parked retry --all if rows are parked")
	r.renameOutbox(former)
	r.launchBridge()
	if !retries {
		return
	}
	r.bridge.WaitReady(r, timeout)
	r.writeEvents(1)
	r.AwaitConfirmed(r, timeout)
	if _, list := r.tidegate("parked"); !strings.Contains(list, "No row is parked") {
		r.tidegate("parked", "retry", "--all")
	}
}

// renameByGuide follows docs/running.md.
func (r *routine) renameByGuide() {
	r.withoutWrites(func() {
		r.awaitSettled()
		r.stopBridge()
		r.renameOutbox(r.newName("renamed"))
	})
	r.configure()
	_, output := r.command(new(any), "doctor")
	printed := regexp.MustCompile(`nats kv del (\w+) ([\w.-]+)`).FindStringSubmatch(output)
	if printed == nil {
		r.Fatalf("no key to delete: %s", output)
	}
	r.deleteKey(printed[1], printed[2])
	r.disownMessages()
	r.takenOver = len(r.events)
	r.startBridge()
	if !r.Mode.Polls() {
		r.command(new(any), "recover", "--yes", "--dismiss")
	}
}

// startOrRecover starts a bridge, which may ask for a recovery first. That must repeat nothing.
func (r *routine) startOrRecover() {
	if !r.startOrRefuse("tidegate recover") {
		r.followPlan()
		r.startBridge()
	}
}

func (r *routine) sourceName() string {
	name, _ := r.settings["source.name"].(string)
	address, _, _ := strings.Cut(r.URL, "?")
	return cmp.Or(name, path.Base(address))
}

func (r *routine) renameDatabase() {
	source := r.sourceName()
	r.stopBridge()
	r.whileDisconnected(func() {
		var former string
		former, r.URL = r.PG.Rename(r, r.URL)
		r.Role.Follow(r, r.URL)
		r.tell("database %s is renamed", former)
	})
	r.settings["postgres.url"] = r.Role.URL
	if !r.startOrRefuse("source: {name: " + source + "}") {
		r.settings["source.name"] = source
		r.startBridge()
	}
}

// upgradePostgres follows docs/recovery.md#upgrade-postgresql, except that the bridge stops first.
func (r *routine) upgradePostgres() {
	r.withoutWrites(func() {
		r.awaitSettled()
		r.stopBridge()
		r.whileDisconnected(func() { r.PG.Upgrade(r) })
		r.followPlan("--dismiss")
	})
	r.startBridge()
}
