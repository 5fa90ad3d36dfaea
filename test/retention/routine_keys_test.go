package retention_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestRoutineClassifiesEveryKey(t *testing.T) {
	classified := map[string]bool{}
	for _, s := range slices.Concat(deal(t, 1, env.Slot, ""), deal(t, 1, env.Mark, "")) {
		for _, c := range s.changes {
			for _, key := range c.keys {
				classified[key] = true
			}
		}
	}
	for why, keys := range uneditedKeys {
		for _, key := range keys {
			if classified[key] {
				t.Errorf("a step edits %s, although %s", key, why)
			}
			classified[key] = true
		}
	}
	for _, key := range config.Keys() {
		if !classified[key.Path] {
			t.Errorf("edit %s in a step of keyChanges, or say in uneditedKeys why not", key.Path)
		}
		delete(classified, key.Path)
	}
	for key := range classified {
		t.Errorf("%s is no key", key)
	}
}

// uneditedKeys holds the keys that no step edits, by the reason.
var uneditedKeys = map[string][]string{
	"it only says how to reach NATS, and needs a server that is set up for it": {
		"nats.context", "nats.creds_file", "nats.nkey_file", "nats.token", "nats.jetstream_domain",
		"nats.tls.ca", "nats.tls.cert", "nats.tls.key", "nats.tls.first",
	},
	"another kind needs another table":  {"outboxes[].kind"},
	"every process has another value":   {"http.listen"},
	"the suite sets it for each bridge": {"slot.verify_interval"},
}

// keyChanges are edits of the configuration. Those that follow a change of the database are in databaseChanges.
var keyChanges = []change{
	edited("tuning", nil, settings{
		"publish.max_in_flight": 16, "publish.max_in_flight_bytes": "8MiB", "publish.ack_timeout": "8s", "publish.max_row": "1MiB",
		"park.max_rows": 5000, "park.max_bytes": "32MiB", "nats.checkpoints_max_bytes": "2MiB", "retention.keep": "2ms", "retention.batch": 70,
		"monitor.interval": "5s", "monitor.wal_limit": "900GiB", "monitor.warn.used": "60%", "monitor.warn.eta": "2m", "monitor.warn.age": "5m",
		"monitor.critical.used": "90%", "monitor.critical.eta": "1m", "monitor.critical.age": "20m", "monitor.critical.inactive": "10m",
		"monitor.notify_url": "http://127.0.0.1:1/chat", "monitor.ping_url": "http://127.0.0.1:1/ping",
		"http.ready_grace": "1m", "log.level": "debug", "log.format": "json",
	}),
	edited("poll", withPolling, settings{"poll.batch": 20, "poll.min_delay": "20ms", "poll.max_delay": "300ms"}),
	editedAndUndone("slot", withSlot, settings{
		"slot.create": false, "slot.snapshot": "skip", "slot.failover": "off", "slot.heartbeat_interval": "1s", "slot.on_lost": "replay",
	}),
	{name: "logins", do: (*routine).changeLogins, keys: []string{
		"postgres.replication_url", "postgres.lookup_url", "postgres.password", "postgres.password_command", "postgres.password_timeout",
		"nats.url", "nats.user", "nats.password", "nats.inbox_prefix",
	}},
	editedAndUndone("streams", nil, settings{
		"streams[].create": false, "streams[].replicas": 3, "streams[].max_bytes": "1GiB", "streams[].duplicate_window": "3s", "streams[].batches": false,
	}),
	{name: "max-age", keys: []string{"streams[].max_age"}, do: func(r *routine) {
		r.deploy(r.deploy(settings{"streams[].max_age": "1h", "retention.keep": "25h"})) // maintain deletes nothing in between
	}},
	edited("subject", nil, settings{
		"outboxes[].subject": "shop.{event_type}.{partition:4}", "streams[].subjects": allSubjects,
	}),
	edited("format", nil, settings{"outboxes[].format": "cloudevents"}),
	edited("headers", nil, settings{"outboxes[].headers": settings{"Tenant": "tenant"}, "outboxes[].time_zone": "UTC"}),
	remapped("fields", withEvents, settings{
		"outboxes[].columns.aggregate_type": settings{"value": "sale"}, "outboxes[].columns.event_type": "tenant", "outboxes[].columns.version": settings{"value": "1"},
	}),
	remapped("aggregate", withEvents, settings{"outboxes[].columns.aggregate_id": "tenant"}),
	{name: "order", fits: withLayout(ownLayout, sharedLayout), keys: []string{"outboxes[].order_by"}, do: func(r *routine) {
		r.deployForAWhile(settings{"outboxes[].order_by": r.app.expand("$created_at")})
	}},
	editedAndUndone("due", withPolling, settings{"outboxes[].due": "available_at"}),
	edited("narrow-only", withLayout(ownLayout, undatedLayout, spatialLayout), settings{"outboxes[].only": settings{"tenant": "acme"}}),
	edited("widen-only", withLayout(sharedLayout), settings{"outboxes[].only": settings{"queue": []string{"events", "billing"}}}),
	edited("pending", withLayout(sharedLayout), settings{"outboxes[].published.pending": []string{"NEW", "RETRY"}, "outboxes[].published.at": "sent_at"}),
	{name: "done", fits: withLayout(sharedLayout), keys: []string{"outboxes[].published.done"}, do: func(r *routine) {
		r.stopBridge()
		r.alter("UPDATE $table SET $status = 'DONE' WHERE $status = 'SENT'")
		r.settings["outboxes[].published.done"] = "DONE"
		r.startBridge()
	}},
	{name: "other-mark", fits: both(withPolling, withLayout(ownLayout, undatedLayout)), do: func(r *routine) {
		name := r.newName("sent_at")
		r.alter("ALTER TABLE $table ADD " + name + " timestamptz")
		r.awaitSettled()
		r.deployOrUndo(settings{"outboxes[].published.column": name}, "restore the former outboxes[].published")
	}},
	{name: "rows-deleted", fits: withSlot, keys: []string{"outboxes[].rows"}, do: func(r *routine) {
		r.deploy(r.deploy(settings{"outboxes[].rows": "deleted"})) // no command compares rows in between
	}},
	{name: "poll-deletes", fits: withPolling, keys: []string{"poll.published"}, do: (*routine).deleteInsteadOfMarking},
	remapped("features", withLayout(spatialLayout), settings{
		"outboxes[].h3_resolution": 6, "outboxes[].h3_point": "centroid", "outboxes[].feature.collection": "places",
		"outboxes[].feature.assume_srid": 3857, "outboxes[].feature.properties": "updated_at",
		"outboxes[].tiles.zooms": []int{10}, "outboxes[].tiles.buffer": 0, "outboxes[].tiles.max": 8,
	}),
	editedAndUndone("geometry", both(withSlot, withLayout(spatialLayout)), settings{"outboxes[].geometry": "wal", "slot.features_publication": "shapes"}),
	{name: "rename-features", fits: withLayout(spatialLayout), do: (*routine).renameFeatures, keys: []string{
		"outboxes[].feature.table", "outboxes[].feature.id", "outboxes[].feature.version", "outboxes[].feature.geometry",
	}},
	{name: "table", fits: both(withSlot, withLayout(spatialLayout)), do: (*routine).publishTable, keys: slices.Concat(addedTable.keys(), editedTable.keys())},
	{name: "second-outbox", do: (*routine).addAndRemoveOutbox},
	{name: "move-stream", keys: []string{"streams[].name", "outboxes[].stream"}, do: (*routine).moveToAnotherStream},
	{name: "switch-kind", keys: []string{"source.kind"}, do: func(r *routine) { r.switchKind(); r.wantNoCost(); r.switchKind() }},
	{name: "publication", fits: withSlot, keys: []string{"slot.publication"}, do: (*routine).changePublication},
	refusable("source-name", nil, "source.name", "shop", "source: {name: "),
	refusable("slot-name", withSlot, "slot.name", "another", "slot.name"),
	refusable("other-id", withLayout(ownLayout, spatialLayout), "outboxes[].columns.id", "seq", "columns.id"),
	{name: "unmap-created-at", fits: withLayout(ownLayout, sharedLayout), do: func(r *routine) {
		const key = "outboxes[].columns.created_at"
		mapped := r.settings[key]
		r.deployOrUndo(settings{key: ""}, "created_at")
		r.wantNoCost()
		r.deploy(settings{key: mapped})
	}},
}

func (s settings) keys() []string { return slices.Collect(maps.Keys(s)) }

func edited(name string, fits func(*scenario) bool, edits settings) change {
	return change{name, fits, func(r *routine) { r.deploy(edits) }, edits.keys()}
}

// remapped is for edits that give a row another event. For those, docs/polling.md asks for a clean stop.
func remapped(name string, fits func(*scenario) bool, edits settings) change {
	return change{name, fits, func(r *routine) {
		if !r.Mode.Polls() {
			r.deploy(edits)
			return
		}
		r.settings.apply(edits)
		pick(r.history, []func(){r.restartBridge, r.rollBridge})()
	}, edits.keys()}
}

// editedAndUndone is for edits that other steps cannot follow.
func editedAndUndone(name string, fits func(*scenario) bool, edits settings) change {
	return change{name, fits, func(r *routine) { r.deployForAWhile(edits) }, edits.keys()}
}

func (r *routine) deployForAWhile(edits settings) {
	undo := r.deploy(edits)
	r.wantNoCost()
	r.deploy(undo)
}

// refusable returns an edit that the bridge may refuse with an error that names the fix.
func refusable(name string, fits func(*scenario) bool, key, value, fix string) change {
	return change{name, fits, func(r *routine) { r.deployOrUndo(settings{key: value}, fix) }, []string{key}}
}

func (r *routine) changeLogins() {
	r.settings.apply(settings{
		"nats.url": r.servers[0].BareURL(), "nats.user": testkit.BridgeUser, "nats.password": testkit.BridgeUser, "nats.inbox_prefix": "_REPLIES",
	})
	undo := r.settings.apply(settings{"postgres.password": "secret", "postgres.replication_url": r.Role.URL, "postgres.lookup_url": r.Role.URL})
	r.settings.apply(settings{"postgres.password_command": nil})
	r.restartBridge()
	r.settings.apply(undo)
	r.deploy(settings{"postgres.password_command": []string{"echo", "secret"}, "postgres.password_timeout": "1m"})
}

func (r *routine) deleteInsteadOfMarking() {
	r.stopBridge()
	r.settings["poll.published"] = "delete"
	if !r.startOrRefuse("set outboxes[].published: published_at") {
		r.settings["outboxes[].published.column"] = "published_at"
		r.startBridge()
	}
	r.wantHealthy()
	r.settings.apply(settings{"poll.published": nil})
	r.restartBridge()
}

func (r *routine) renameFeatures() {
	r.migrate(func() {
		for _, c := range []struct{ key, column string }{{"id", "id"}, {"version", "version"}, {"geometry", "geom"}} {
			key, name := "outboxes[].feature."+c.key, r.newName(c.column)
			if present, renamed := r.settings[key].(string); renamed {
				c.column = present
			}
			r.alter("ALTER TABLE $features RENAME " + c.column + " TO " + name)
			r.settings[key] = name
		}
		name := r.newName("features")
		r.alter("ALTER TABLE $features RENAME TO " + name)
		r.app.renamed["features"], r.settings["outboxes[].feature.table"] = name, "public."+name
	})
}

// The messages of publishedTable are not judged here: `make chaos ONLY=migrations` does that. Its edits must cost the outbox nothing.
const publishedTable = "public.piers"

var (
	addedTable  = settings{"tables[].table": publishedTable, "tables[].columns": "name", "slot.tables_publication": "piers"}
	editedTable = settings{
		"tables[].columns": []string{"name", "depth"}, "tables[].key": "name", "tables[].only": settings{"depth": 4}, "tables[].geometry": "geom",
		"tables[].collection": "berths", "tables[].stream": "BERTHS", "tables[].subject": "berths.{event_type}.{h3}", "tables[].format": "cloudevents",
		"tables[].h3_resolution": 5, "tables[].h3_point": "centroid", "tables[].assume_srid": 3857,
		"tables[].tiles.zooms": []int{10}, "tables[].tiles.buffer": 0, "tables[].tiles.max": 8,
	}
)

// publishTable adds a table, edits all of its keys, and removes it.
func (r *routine) publishTable() {
	r.alter(`CREATE TABLE IF NOT EXISTS piers (id int PRIMARY KEY, name text NOT NULL UNIQUE, depth int, geom geometry(Point, 4326));
		ALTER TABLE piers REPLICA IDENTITY FULL; INSERT INTO piers VALUES (1, 'north', 4, 'SRID=4326;POINT(10 54)') ON CONFLICT DO NOTHING`)
	before := maps.Clone(r.settings)
	r.deploy(addedTable)
	r.wantHealthy()
	r.settings.apply(settings{"streams[+].name": "BERTHS", "streams[+].max_age": "0", "outboxes[].stream": r.streamName()})
	r.deploy(editedTable)
	r.wantNoCost()
	r.settings = before
	r.restartBridge()
}

// addAndRemoveOutbox follows docs/running.md.
func (r *routine) addAndRemoveOutbox() {
	table := "public." + r.newName("second")
	r.alter("CREATE TABLE " + table + " (id serial PRIMARY KEY, " + eventColumns + ", created_at timestamptz, published_at timestamptz)")
	r.deployForAWhile(settings{"outboxes[+].table": table})
	r.alter("DROP TABLE " + table)
}

// moveToAnotherStream hands the subjects to a new stream. The former one keeps its messages.
func (r *routine) moveToAnotherStream() {
	r.stopBridge()
	testkit.Eventually(r, timeout, r.readStream, "the stream is read")
	name := r.newName("EVENTS")
	r.editStream(r.streamName(), func(c *jetstream.StreamConfig) { c.Subjects = []string{"before_" + name} })
	r.settings.apply(settings{"streams[].name": name, "outboxes[].stream": name})
	r.startBridge()
	if r.expiry == expireByCount {
		r.limitMessages(streamHolds)
	}
}

// changePublication names another publication, which the SQL of tidegate init creates.
func (r *routine) changePublication() {
	r.stopBridge()
	r.writeEvents(3)
	name := r.newName("publication")
	r.settings["slot.publication"] = name
	r.asApplication(func() { r.app.renamed["tidegate"] = name })
	r.startOrRecover()
}

// switchKind follows docs/polling.md.
func (r *routine) switchKind() {
	defer func() { r.takenOver = len(r.events) }()
	if r.Mode.Polls() {
		r.stopBridge()
		if r.layout != sharedLayout {
			r.settings["outboxes[].published.column"] = "published_at"
		}
		r.deleteKey("tidegate_parked", "poll."+r.sourceName()+".polled")
		r.settings.apply(settings{"source.kind": "wal", "slot.snapshot": "publish"})
		r.Mode = env.Slot
		r.startBridge()
		return
	}
	r.withoutWrites(func() {
		r.awaitSettled()
		r.stopBridge()
		if r.layout == sharedLayout {
			r.alter("UPDATE $table SET $status = '" + r.settings["outboxes[].published.done"].(string) + "' WHERE queue = 'events' AND " + r.isPending())
		} else {
			r.alter("UPDATE $table SET published_at = now() WHERE " + r.isPending())
		}
	})
	testkit.DropSlots(r, r.URL)
	r.deleteKey("tidegate", r.sourceName())
	r.settings["source.kind"], r.Mode = "poll", env.Mark
	r.startBridge()
}

func (r *routine) deleteKey(bucket, key string) {
	keys, err := r.JS.KeyValue(r.Context(), bucket)
	r.must(err)
	r.must(keys.Delete(r.Context(), key))
}
