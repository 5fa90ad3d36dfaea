package config

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// Key describes one configuration key: its meaning, its default and the values that it allows. The documentation is generated
// from it, and Load takes defaults and allowed values from it.
type Key struct {
	Path    string   // "slot.name"; inside lists "streams[].name"
	Kind    string   // the only kind of outbox that the key applies to; "": any
	Default string   // as written in YAML
	Values  []string // the only values allowed; none: any
	Secret  bool     // never printed; the key <Path>_file can name a file that contains it
	Flag    string   // the command-line flag; "": none
	Doc     string

	field reflect.Type // set by keysByPath
}

// Env returns the environment variable of the key. A key inside a list has none, because the whole list is given as JSON.
func (k Key) Env() string {
	if k.isInList() {
		return ""
	}
	return envPrefix + strings.ToUpper(strings.ReplaceAll(k.Path, ".", "_"))
}

func (k Key) isInList() bool { return strings.Contains(k.Path, "[]") }

const (
	envPrefix  = "TIDEGATE_"
	fileSuffix = "_file" // suffix of a key that names the file with a secret

	replicas = "streams[].replicas"
	maxAge   = "streams[].max_age"
	orderBy  = "outboxes[].order_by"
	pending  = "outboxes[].published.pending"

	eventSubject   = "outbox.{aggregate_type}.{aggregate_id}"
	featureSubject = "geo.{collection}.{event_type}.{h3}"
	tableSubject   = "table.{table}.{event_type}.{aggregate_id}"
)

// Keys returns every key in the order of the documentation.
// Draft.Write needs the keys of each group to be adjacent, and a list to begin with its required key.
func Keys() []Key {
	return []Key{
		{Path: "source.name", Doc: "" +
			"Identifies the source in message ids, positions and the checkpoint: letters, digits, `_` and `-`. Sources that publish to the same " +
			"NATS need different names. Default: the name of the database."},
		{Path: "source.kind", Default: "wal", Values: []string{"wal", "poll"}, Doc: "" +
			"How rows are read. `wal`: from a logical replication slot. `poll`: from the tables, for databases that allow no slot."},

		{Path: "postgres.url", Secret: true, Flag: "postgres-url", Doc: "" +
			"The database, as URL or as `host=… dbname=…`. Missing parts come from the `PG*` variables, the password file and the service file. A " +
			"remote host needs an `sslmode`: `verify-full`, `verify-ca`, `require`, or `disable` on a network that you trust. If several hosts are " +
			"given, the one that accepts writes is used."},
		{Path: "postgres.replication_url", Secret: true, Doc: "The URL for the replication connection, if `postgres.url` goes through a pooler. Default: `postgres.url`."},
		{Path: "postgres.lookup_url", Secret: true, Doc: "" +
			"The server to read geometries from: the primary or a streaming standby. If the standby has not replayed the event's commit after a " +
			"second, they are read from the primary. Default: `postgres.url`."},
		{Path: "postgres.password", Secret: true, Doc: "" +
			"The password for all three URLs. It replaces theirs, unless one names another user than `postgres.url`. If a flag or variable " +
			"overrides `postgres.url` with another user, and not this key, that user's own password is tried first."},
		{Path: passwordCommand, Default: "[]", Doc: "" +
			"Instead of `postgres.password`: a program that prints the password or token, and its arguments, as a list. No shell is used. In a " +
			"variable, write the list as JSON."},
		{Path: "postgres.password_timeout", Default: "30s", Doc: "How long `postgres.password_command` may run."},

		{Path: "slot.name", Default: "tidegate", Flag: "slot", Doc: "The replication slot: lower-case letters, digits and `_`, at most 63."},
		{Path: "slot.publication", Default: "tidegate", Doc: "The publication of the outbox tables."},
		{Path: "slot.features_publication", Doc: "The publication of the feature tables, for outboxes with `geometry: wal`. Default: `slot.publication` followed by `_features`."},
		{Path: "slot.tables_publication", Doc: "The publication of `tables`. Default: `slot.publication` followed by `_tables`."},
		{Path: "slot.create", Default: "true", Doc: "Create the publications and the slot if they are missing. If a checkpoint of this source exists, they are never created again."},
		{Path: "slot.snapshot", Values: []string{"", "publish", "skip"}, Doc: "" +
			"Whether the first start publishes the rows that are older than the slot: `publish` or `skip`. Empty: it fails if there are such rows. " +
			"With `publish`, a later start also publishes the rows of an added outbox that was never published."},
		{Path: "slot.failover", Default: "auto", Values: []string{"auto", "on", "off"}, Doc: "Create the slot with FAILOVER (PostgreSQL 17 and later). `auto`: if the server supports it."},
		{Path: "slot.heartbeat_interval", Default: "10s", Doc: "" +
			"How often the bridge writes a heartbeat into the WAL, a logical message, to measure the delay of the slot (PostgreSQL 14 and later). 0: " +
			"never. The slot advances on an idle database even without heartbeats."},
		{Path: "slot.verify_interval", Default: "30s", Doc: "How often the bridge compares new outbox rows with their stream. 0: never."},
		{Path: "slot.on_lost", Default: "stop", Values: []string{"stop", "replay"}, Doc: "" +
			"What to do when the server has invalidated the slot. `stop`: exit with code 4. `replay`: create a new slot of the same name, publish " +
			"the rows that are missing from the streams, marked `Tidegate-Late: replay`, and continue, like `tidegate replay --missing --follow`. A " +
			"slot that was dropped is never recreated automatically."},

		{Path: "streams[].name", Doc: "The JetStream stream. Required."},
		{Path: "streams[].create", Default: "true", Doc: "Create the stream if it does not exist, and add missing subjects. Subjects are never removed, and the stream is never deleted."},
		{Path: "streams[].subjects", Default: "[]", Doc: "" +
			"The stream's subjects, such as `[shop.>]`. Required if a subject template begins with a placeholder. Default: derived from the templates."},
		{Path: replicas, Doc: "Replicas of a stream that tidegate creates: 1 to 5. Default: 3 if the cluster and the account have room for all streams to have them, and otherwise 1."},
		{Path: maxAge, Doc: "" +
			"How long a stream that tidegate creates keeps messages, read or not. 0: no limit. Default: a new stream has no limit, and a stream " +
			"that is created again after a loss gets the limit that was recorded for it."},
		{Path: "streams[].max_bytes", Doc: "The size of a stream that tidegate creates. While it is full, events wait in PostgreSQL. Default: no limit, or up to 1GiB if the account requires a size."},
		{Path: "streams[].duplicate_window", Default: "2m", Doc: "The duplicate window (deduplication by `Nats-Msg-Id`) of a stream that tidegate creates; at most `max_age`."},
		{Path: "streams[].batches", Default: "true", Doc: "Send events in atomic batches where that is faster, if the stream allows them. Turn it off if another stream takes the same subjects, as through an account import: that stream would refuse these events."},

		{Path: "outboxes[].table", Doc: "The outbox table as `schema.table`, without quotes. Required."},
		{Path: "outboxes[].kind", Default: "event", Values: []string{"event", "feature"}, Doc: "" +
			"The kind of rows: `event` rows carry their payload, `feature` rows refer to a PostGIS row by id and version."},
		{Path: "outboxes[].stream", Doc: "The stream that the rows are published to. Default: the only stream, if there is just one."},
		{Path: "outboxes[].subject", Doc: "The subject template. Default: `" + eventSubject + "`, for kind feature `" + featureSubject + "`."},
		{Path: orderBy, Doc: "" +
			"The column, or list of columns, by which the table is read in order. `tidegate doctor` says whether that order is exact. Default: `seq`, or an integer `id`."},
		{Path: "outboxes[].due", Doc: "" +
			"Polling only: the column with the time before which a row is not published. NULL means at once. " +
			"It must be the first column of `order_by`, whose default then begins with it."},
		{Path: "outboxes[].time_zone", Doc: "" +
			"The zone in which the application writes times that have none, such as `UTC` or `Europe/Berlin`. It applies to `due`, to the age of a row and " +
			"to the marks that polling writes, but not to messages. Default: the `TimeZone` of tidegate's role or server."},
		{Path: "outboxes[].format", Default: "tidegate", Values: []string{"tidegate", "cloudevents"}, Doc: "The headers of messages. `cloudevents` is CloudEvents in binary mode."},
		{Path: "outboxes[].headers", Default: "{}", Doc: "" +
			"Headers to add, each a field: `{Tenant: tenant_id, Content-Type: {value: application/json}}`. NULL or a missing member leaves the header out."},
		{Path: "outboxes[].only", Default: "{}", Doc: "" +
			"Publish only the rows with these values, such as `{queue: [orders, billing]}`. `{dead_at: null}` selects NULL. " +
			"Other rows are never marked, deleted or reported as missing. Polling reads the pending ones again for each batch, until something else marks or deletes them."},
		{Path: "outboxes[].rows", Default: "kept", Values: []string{"kept", "deleted"}, Doc: "Whether the application leaves rows in the table (`kept`) or deletes them at once (`deleted`)."},
		{Path: "outboxes[].geometry", Kind: "feature", Default: "lookup", Values: []string{"lookup", "wal", "none"}, Doc: "" +
			"Kind feature: where the geometry comes from. `lookup`: the feature table, read when the event is published. `wal`: the event's own " +
			"transaction, so it is exactly the event's version; the feature table then needs a replica identity and a separate publication " +
			"(`slot.features_publication`). `none`: no geometry."},
		{Path: "outboxes[].h3_resolution", Kind: "feature", Default: "8", Doc: "Kind feature: the resolution of `{h3}`, 0 to 15."},
		{Path: "outboxes[].h3_point", Kind: "feature", Default: "surface", Values: []string{"surface", "centroid"}, Doc: "" +
			"Kind feature: the point whose H3 cell is `{h3}`. `surface` is a point that always lies on the geometry."},

		{Path: "outboxes[].columns.id", Doc: "" +
			"The row's id. Without `columns`, Debezium's column names are recognised too. With `columns`, a key that is not given has its default " +
			"name, such as `event_type`. A column that is named must exist; `\"\"` unmaps an optional one."},
		{Path: "outboxes[].columns.aggregate_type", Kind: "event", Doc: "Kind event: the type of the aggregate. Unmapped: the table's name."},
		{Path: "outboxes[].columns.aggregate_id", Kind: "event", Doc: "" +
			"Kind event: rows of one aggregate are published in order. Unmapped: `all`. In an outbox that tenants share, " +
			"`{columns: [tenant, aggregate_id]}` gives each tenant its own aggregates. The id is then written like a PostgreSQL array: `{acme,1}`."},
		{Path: "outboxes[].columns.event_type", Doc: "The type of the event. Unmapped: `event`."},
		{Path: "outboxes[].columns.payload", Kind: "event", Doc: "" +
			"Kind event: the body of the message. `decode: base64` decodes the text, as in `{column: envelope, path: body, decode: base64}`. " +
			"A row with invalid base64 is parked. With `decode: none`, a string at `path` stays JSON, with its quotes."},
		{Path: "outboxes[].columns.created_at", Doc: "When the row was written: a timestamp, or a bigint of milliseconds since 1970."},
		{Path: "outboxes[].columns.version", Kind: "event", Doc: "" +
			"Kind event: the aggregate's version, for the header `Tidegate-Version`. Default: `aggregate_version`, if the table has it."},
		{Path: "outboxes[].columns.headers", Kind: "event", Doc: "" +
			"Kind event: a JSON object whose members become headers. Default: `headers`, if the table has it as json or jsonb. A row with " +
			"any other JSON in it is parked: write `\"\"` if the column is not meant for consumers."},
		{Path: "outboxes[].columns.traceparent", Doc: "W3C trace context, also as Java properties (Debezium's `tracingspancontext`). Default: `traceparent`, if the table has it."},
		{Path: "outboxes[].columns.feature_id", Kind: "feature", Doc: "Kind feature: the feature's id."},
		{Path: "outboxes[].columns.feature_version", Kind: "feature", Doc: "Kind feature: the version that the event describes."},
		{Path: "outboxes[].columns.routing_key", Kind: "feature", Doc: "Kind feature: the H3 cell; computed from the geometry if it is null."},
		{Path: "outboxes[].columns.previous_routing_key", Kind: "feature", Doc: "" +
			"Kind feature: the H3 cell before the event. If the feature has moved, a message is published there too. Default: " +
			"`previous_routing_key`, if the table has it."},
		{Path: "outboxes[].columns.previous_place", Kind: "feature", Doc: "" +
			"Kind feature: where the feature was before the event, a float8[] of SRID, x and y of a point on it, and its bounding box: " +
			"`{srid,x,y,xmin,ymin,xmax,ymax}`. The bridge computes the H3 cell before the event and the map tiles from it. Default: " +
			"`previous_place`, if the table has it."},
		{Path: "outboxes[].columns.schema_version", Kind: "feature", Doc: "Kind feature: the schema version, which is copied into the message."},

		{Path: "outboxes[].published.column", Doc: "" +
			"The column that says whether a row is published, for polling and the initial copy. A timestamp, boolean or nullable bigint (epoch milliseconds) needs no values. " +
			"`published: name` is short for this key. Default with polling: `published_at`."},
		{Path: pending, Default: "[]", Doc: "The value, or values, of rows that are not yet published. In a list, `null` stands for NULL: `[null]`, `[null, NEW]`."},
		{Path: "outboxes[].published.done", Doc: "The value that polling sets."},
		{Path: "outboxes[].published.at", Doc: "A timestamp column that polling sets too."},

		{Path: "outboxes[].feature.table", Kind: "feature", Doc: "Kind feature: the feature table as `schema.table`. Required."},
		{Path: "outboxes[].feature.collection", Kind: "feature", Doc: "The aggregate type. Default: the table's name without its schema."},
		{Path: "outboxes[].feature.id", Kind: "feature", Default: "id", Doc: "" +
			"The feature's id column. For a composite key, all of its columns, like `[tenant, number]`; `columns.feature_id` then contains their " +
			"values as a PostgreSQL array, `{acme,12}`."},
		{Path: "outboxes[].feature.version", Kind: "feature", Default: "version", Doc: "The feature's version column."},
		{Path: "outboxes[].feature.geometry", Kind: "feature", Default: "geom", Doc: "The feature's geometry column."},
		{Path: "outboxes[].feature.assume_srid", Kind: "feature", Default: "4326", Doc: "The SRID of geometries that have none."},
		{Path: "outboxes[].feature.properties", Kind: "feature", Default: "[]", Doc: "The feature's columns to publish as `properties`."},

		{Path: "outboxes[].tiles.zooms", Kind: "feature", Default: "[]", Doc: "" +
			"Kind feature: zoom levels in ascending order, such as `[12, 14]`. For each, the message lists the map tiles (web mercator) that the " +
			"feature's bounding box touches. Empty: no tiles."},
		{Path: "outboxes[].tiles.buffer", Kind: "feature", Default: "256", Doc: "" +
			"The margin with which your renderer cuts tiles, in 4096ths of a tile, 0 to 4096. A tile is listed if the feature reaches into that " +
			"margin. The default is that of `ST_AsMVTGeom`."},
		{Path: "outboxes[].tiles.max", Kind: "feature", Default: "64", Doc: "" +
			"The maximum number of tiles per zoom level, 1 to 1000. If there are more, the next lower zoom level with few enough tiles is listed " +
			"instead."},

		{Path: "tables[].table", Doc: "A table whose inserts, updates, deletes and truncates are published, as `schema.table`. Required."},
		{Path: "tables[].columns", Default: "[]", Doc: "" +
			"The columns to publish as `properties`. Required, so that a new column is never published by accident. `[name, {owner: owner_name}]` " +
			"publishes the column `owner_name` as `owner`."},
		{Path: "tables[].key", Default: "[]", Doc: "The columns that identify a row: unique and NOT NULL. Default: the primary key."},
		{Path: "tables[].only", Default: "{}", Doc: "" +
			"Publish only the rows with these values, such as `{state: [listed, sold]}`. `{deleted_at: null}` selects NULL. A row that enters the " +
			"filter is `created`, and one that leaves it is `removed`. A column outside the key needs `REPLICA IDENTITY FULL`."},
		{Path: "tables[].geometry", Doc: "The geometry or geography column by which rows are routed, or `none`. Default: the only one, if the table has one."},
		{Path: "tables[].collection", Doc: "The aggregate type. Default: the table's name without its schema."},
		{Path: "tables[].stream", Doc: "The stream that the changes are published to. Default: the only stream, if there is just one."},
		{Path: "tables[].subject", Doc: "" +
			"The subject template, in which `{column:Name}` can name a column of the key. Default: `" + tableSubject + "`, with a geometry `" +
			featureSubject + "`."},
		{Path: "tables[].format", Default: "tidegate", Values: []string{"tidegate", "cloudevents"}, Doc: "The headers of messages."},
		{Path: "tables[].h3_resolution", Default: "8", Doc: "The resolution of `{h3}`, 0 to 15."},
		{Path: "tables[].h3_point", Default: "surface", Values: []string{"surface", "centroid"}, Doc: "The point whose H3 cell is `{h3}`."},
		{Path: "tables[].assume_srid", Default: "4326", Doc: "The SRID of geometries that have none."},
		{Path: "tables[].tiles.zooms", Default: "[]", Doc: "The zoom levels whose map tiles a message lists, such as `[12, 14]`."},
		{Path: "tables[].tiles.buffer", Default: "256", Doc: "The margin with which your renderer cuts tiles, in 4096ths of a tile, 0 to 4096."},
		{Path: "tables[].tiles.max", Default: "64", Doc: "The maximum number of tiles per zoom level, 1 to 1000."},

		{Path: "nats.url", Default: "nats://localhost:4222", Secret: true, Flag: "nats-url", Doc: "The servers, separated by commas."},
		{Path: "nats.context", Doc: "" +
			"The name of a context of the `nats` command-line tool, whose servers and credentials are used. `tidegate init --nats` does not read it, so " +
			"repeat its JetStream domain and its inbox prefix in the configuration."},
		{Path: "nats.creds_file", Doc: "A credentials file (JWT and seed)."},
		{Path: "nats.nkey_file", Doc: "A file that holds an NKey seed."},
		{Path: "nats.user", Doc: "User name."},
		{Path: "nats.password", Secret: true, Doc: "The user's password."},
		{Path: "nats.token", Secret: true, Doc: "Token."},
		{Path: "nats.tls.ca", Doc: "File of the CA certificates to trust instead of the system's."},
		{Path: "nats.tls.cert", Doc: "File of the client certificate."},
		{Path: "nats.tls.key", Doc: "File of the client certificate's key."},
		{Path: "nats.tls.first", Default: "false", Doc: "Start TLS before the server sends anything. The server needs `handshake_first`."},
		{Path: "nats.inbox_prefix", Doc: "" +
			"Prefix of the inbox subjects on which the bridge receives replies. Deny it to all other users: see security.md. Default: `_INBOX_tidegate.` followed by " +
			"`source.name`, or the prefix of `nats.context`. If `tidegate deliver` reads a file that sets this key, give it `TIDEGATE_NATS_INBOX_PREFIX=_INBOX`."},
		{Path: "nats.jetstream_domain", Doc: "The JetStream domain, if it is not that of the server connected to."},
		{Path: "nats.checkpoints_max_bytes", Doc: "The size of the bucket of checkpoints, when tidegate creates it. Default: no limit, or up to 4MiB if the account requires a size."},

		{Path: "publish.max_in_flight", Default: "4096", Doc: "The maximum number of messages that are sent and not yet acknowledged."},
		{Path: "publish.max_in_flight_bytes", Default: "64MiB", Doc: "The memory budget for rows that are received and not yet acknowledged."},
		{Path: "publish.ack_timeout", Default: "5s", Doc: "How long to wait for an acknowledgement. After that, the stream is read to see whether the message was stored."},
		{Path: "publish.max_row", Default: "16MiB", Doc: "The size of the largest row that can be published; at most `publish.max_in_flight_bytes`."},

		{Path: "poll.published", Default: "mark", Values: []string{"mark", "delete"}, Doc: "" +
			"With `source.kind: poll`: what happens to a row after its event is stored. `mark` sets its column `published_at` or `outboxes[].published`, `delete` deletes the row."},
		{Path: "poll.batch", Default: "1000", Doc: "With `source.kind: poll`: the maximum number of rows in a batch, 1 to 10000. Each batch is one transaction."},
		{Path: "poll.min_delay", Default: "50ms", Doc: "With `source.kind: poll`: how long to wait after a batch that found few rows. After a full batch the next one begins at once."},
		{Path: "poll.max_delay", Default: "1s", Doc: "With `source.kind: poll`: the longest wait between two batches. While no rows are found, the wait doubles up to this."},

		{Path: "park.max_rows", Default: "10000", Doc: "" +
			"How many rows may be parked or wait behind parked ones; at least 1. At the limit, polling stops. With a slot, publishing stops at the " +
			"next row that would have to be parked or to wait. Both continue when rows are retried or discarded."},
		{Path: "park.max_bytes", Doc: "The size of the bucket of parked rows, when tidegate creates it. Default: no limit, or up to 256MiB if the account requires a size. " +
			"To raise it later, run `nats stream edit KV_tidegate_parked --max-bytes SIZE`."},

		{Path: "retention.keep", Default: "0", Doc: "" +
			"How long published rows stay in the table until `tidegate maintain` deletes them; at least `streams[].max_age` plus 24h, or 192h if that is not set. 0: they " +
			"are never deleted."},
		{Path: "retention.batch", Default: "500", Doc: "How many rows `tidegate maintain` deletes in one transaction."},

		{Path: "monitor.interval", Default: "10s", Doc: "How often the slot is checked."},
		{Path: "monitor.warn.used", Default: "50%", Doc: "Warn when this share of the WAL limit is used."},
		{Path: "monitor.warn.eta", Default: "24h", Doc: "Warn when the limit would be reached within this time."},
		{Path: "monitor.warn.age", Default: "1m", Doc: "Warn when the oldest unpublished row is older."},
		{Path: "monitor.critical.used", Default: "80%", Doc: "Critical when this share of the WAL limit is used."},
		{Path: "monitor.critical.eta", Default: "4h", Doc: "Critical when the limit would be reached within this time."},
		{Path: "monitor.critical.age", Default: "15m", Doc: "Critical when the oldest unpublished row is older."},
		{Path: "monitor.critical.inactive", Default: "5m", Doc: "Critical when the slot has been inactive for this long."},
		{Path: "monitor.wal_limit", Doc: "The disk space available for WAL, if `max_slot_wal_keep_size` is unlimited. Default: none; the share used and the time left are then unknown, and the monitor alerts at 10 GiB."},
		{Path: "monitor.notify_url", Secret: true, Doc: "The webhook of a chat, to which `tidegate monitor` posts its alerts. " +
			"For Discord, append `/slack`. For ntfy, append `?tpl=yes&m=%7B%7B.text%7D%7D` to the URL of the topic. " +
			"Microsoft Teams needs another body, so reach it through an uptime checker."},
		{Path: "monitor.ping_url", Secret: true, Doc: "A URL that `tidegate monitor` requests each minute, unless something is critical. " +
			"Give the uptime checker about three minutes of grace."},

		{Path: "http.listen", Default: "127.0.0.1:9464", Flag: "listen", Doc: "Address of `/metrics`, `/livez`, `/readyz` and `/status`. `tidegate monitor` has its own: `--monitor-listen`."},
		{Path: "http.ready_grace", Default: "30s", Doc: "How long a problem may last before `/readyz` fails. `recover`, `verify` and `replay` wait as long for a bridge that cannot go on without an operator."},

		{Path: "log.level", Default: "info", Values: []string{"debug", "info", "warn", "error"}, Flag: "log-level", Doc: "The lowest level that is logged."},
		{Path: "log.format", Default: "auto", Values: []string{"auto", "text", "json"}, Flag: "log-format", Doc: "`text` or `json`; `auto` is text on a terminal."},
	}
}

// keysByPath returns every key by its path, with the type of its field, also those that name the file of a secret.
func keysByPath() map[string]Key {
	keys := map[string]Key{}
	for _, k := range Keys() {
		keys[k.Path] = k
		if k.Secret {
			keys[k.Path+fileSuffix] = Key{Path: k.Path + fileSuffix, field: reflect.TypeFor[string]()}
		}
	}
	example := Config{Streams: make([]Stream, 1), Outboxes: make([]Outbox, 1), Tables: make([]Table, 1)}
	eachKey(reflect.ValueOf(example), "", func(path string, field reflect.Value) {
		k := keys[withoutIndex(path)]
		k.field = field.Type()
		keys[k.Path] = k
	})
	return keys
}

// keysAndGroups returns the paths of every key and every group of keys, in alphabetical order. Callers share the result.
var keysAndGroups = sync.OnceValue(func() []string {
	all := map[string]bool{}
	for _, k := range Keys() {
		for path := k.Path; path != ""; path = path[:max(strings.LastIndex(path, "."), 0)] {
			all[strings.TrimSuffix(path, "[]")] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
})

// eachKey calls do with the path and the field of every key in v, which is the part of a Config at path. The tag key of a field
// is its name in the file.
// A list of structs is followed item by item, with paths such as "streams[0].name". Any other list, and a map, is one key. do can set the field
// only if v is addressable.
func eachKey(v reflect.Value, path string, do func(path string, field reflect.Value)) {
	switch {
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if name := v.Type().Field(i).Tag.Get("key"); name != "" {
				eachKey(v.Field(i), join(path, name), do)
			}
		}
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		for i := range v.Len() {
			eachKey(v.Index(i), fmt.Sprintf("%s[%d]", path, i), do)
		}
	default:
		do(path, v)
	}
}

func join(path, name string) string { return strings.TrimPrefix(path+"."+name, ".") }

// lastName returns the last name in a path.
func lastName(path string) string { return path[strings.LastIndex(path, ".")+1:] }

// withoutIndex returns a path in the form that Keys uses: "streams[].name" for "streams[2].name".
func withoutIndex(path string) string {
	list, item, isItem := strings.Cut(path, "[")
	if !isItem {
		return path
	}
	_, below, _ := strings.Cut(item, "]")
	return list + "[]" + below // lists are never nested
}
