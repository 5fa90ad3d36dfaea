package doctor

import "slices"

// checks returns all checks, in the order in which they run and are printed.
// The fields of each are: name, what it checks, why that matters, its needs, and its function. The first need that is not met decides, so
// withSlot and withPolling come first. A function uses what its needs guarantee without a test, such as f.sql or f.server.
func checks() []check {
	return slices.Concat(serverChecks(), slotChecks(), tableChecks(), natsChecks())
}

func connectionCheck() check {
	return check{
		"postgres-connection", "whether the bridge can connect: role, password, TLS, `pg_hba.conf`, database; and whether a certificate expires within two weeks", "the bridge needs SQL access, and so do most other checks", nil, checkConnection,
	}
}

func serverChecks() []check {
	sql, server, writable := connected(), inspected(), primary()
	return []check{
		connectionCheck(),
		{
			"postgres-provider", "which service runs the server, detected from its settings, roles and host name, or given by `--provider`", "managed services have their own settings for logical decoding, and some allow no logical slots",
			[]need{sql},
			checkProvider,
		},
		{
			"postgres-version", "whether the release is supported, and its minor release has no known slot bug", "older minor releases can remove WAL that a slot needs, or decode incorrectly",
			[]need{sql, server},
			checkVersion,
		},
		{
			"postgres-primary", "whether the server is a primary", "decoding from a standby is not supported, and polling cannot mark rows there",
			[]need{sql, server},
			checkPrimary,
		},
		{
			"postgres-pooler", "whether `postgres.url` goes through a pooler", "most poolers do not pass replication connections",
			[]need{sql},
			checkPooler,
		},
		{
			"postgres-wal-level", "whether WAL is written for logical decoding", "logical slots need `logical`; from PostgreSQL 19 on, `replica` is enough",
			[]need{withSlot(), sql, server},
			checkWALLevel,
		},
		{
			"postgres-capacity", "whether a replication slot and enough walsenders are free", "the bridge needs one of each, and a second walsender to begin an initial copy or a replay",
			[]need{withSlot(), sql, server},
			checkCapacity,
		},
		{
			"postgres-synchronous", "whether `synchronous_standby_names` matches the bridge's `application_name`", "every commit of the application would wait for an acknowledgement from NATS",
			[]need{withSlot(), sql, server},
			checkSynchronous,
		},
		{
			"postgres-keep-size", "how much WAL a slot may retain (`max_slot_wal_keep_size`)", "without a limit, an inactive slot can fill the disk, and PostgreSQL stops. With one, the slot is lost instead",
			[]need{withSlot(), sql, server},
			checkKeepSize,
		},
		{
			"postgres-sender-timeout", "how soon PostgreSQL notices that a bridge is gone (`wal_sender_timeout`)", "after a bridge's machine fails, no other bridge can take over the slot for this long",
			[]need{withSlot(), sql, server},
			checkSenderTimeout,
		},
		{
			"postgres-plugins", "whether the server allows the plug-in `pgoutput` (`output_plugin_libraries`, in releases that have it)", "otherwise the slot cannot be created or read (SQLSTATE 42501)",
			[]need{withSlot(), sql, server},
			checkPlugins,
		},
		{
			"postgres-idle-timeout", "whether the server invalidates idle slots (`idle_replication_slot_timeout`, PostgreSQL 18 and later)", "a slot is lost when the bridge is stopped for this long, even if it retains little WAL",
			[]need{withSlot(), sql, server},
			checkIdleTimeout,
		},
		{
			"postgres-failover", "whether a promoted standby would have the slot, whether the slot waits for that standby, and whether a standby in `postgres.url` has kept a slot of the same name from its time as the primary", "if the promoted standby lacks the slot, events may be missing (exit 4); if it lacks published events, the histories diverge (exit 7). A slot that waits for a failed standby does not advance",
			[]need{withSlot(), sql, server},
			checkStandbys,
		},
		{
			"postgres-patroni", "whether Patroni manages the server, and whether it lists the slot or a replica has a copy of it", "Patroni drops an idle slot that it does not list, and does not copy it to the replicas",
			[]need{withSlot(), sql, server},
			checkPatroni,
		},
		{
			"postgres-transactions", "open and prepared transactions that have written", "slot creation waits for them, and an existing slot retains all WAL since they began",
			[]need{withSlot(), sql, server, writable},
			checkTransactions,
		},
		{
			"postgres-messages", "who may call `pg_logical_emit_message`", "up to PostgreSQL 15, one message of nearly 1 GiB in any database stops every logical slot of the server; the bridge needs the function for its heartbeat",
			[]need{withSlot(), sql, server, writable},
			checkMessages,
		},
	}
}

func slotChecks() []check {
	sql, server, writable := connected(), inspected(), primary()
	return []check{
		{
			"role-replication", "whether the role may use replication slots", "creating and reading a slot need REPLICATION; nothing else does",
			[]need{withSlot(), sql},
			checkRole,
		},
		{
			"role-monitor", "whether the role can see what other sessions do; a server with synchronous standbys needs that",
			"without it, alerts do not say what a process is waiting for; and if `synchronous_standby_names` becomes `*`, the bridge can let a waiting commit return that no standby has",
			[]need{withSlot(), sql},
			checkMonitor,
		},
		{
			"postgres-replication", "whether a replication connection can be opened", "the bridge receives changes over it; `pg_hba.conf` needs a line for the database, as lines for `replication` do not match",
			[]need{withSlot(), sql, server},
			checkReplication,
		},
		{
			"postgres-same", "whether `postgres.url` and `postgres.replication_url` lead to the same server and database", "otherwise SQL queries would describe another server's slot",
			[]need{withSlot(), sql, server, replicating()},
			checkSame,
		},
		{
			"slot", "whether the slot is usable: right plug-in and database, not lost, not read by another program; while it is free, whether PostgreSQL can decode a temporary copy of it", "a lost slot has to be replaced; a slot of another plug-in or database cannot be read",
			[]need{withSlot(), sql, server},
			checkSlot,
		},
		{
			"slot-retained", "how much WAL the slot retains, and whether another slot or a failing archiver retains too much", "retained WAL grows while the slot is not read, until the slot is lost or the disk is full",
			[]need{withSlot(), sql, server, writable},
			checkRetained,
		},
		{
			"start", "how `tidegate run` would start, given the slot, the checkpoint and the existing rows", "the operator decides whether rows older than the first slot are published; after a slot was dropped, events may be missing",
			[]need{withSlot(), sql, server, writable, checkpointRead()},
			checkStart,
		},
		{
			"owner", "whether the source is being published from another server, another source has read the slot, or an outbox was published under another name or id", "a second environment would take events from production, or publish its own rows there",
			[]need{sql, server, checkpointRead()},
			checkOwner,
		},
		{
			"history", "whether the checkpoint belongs to this database and its history", "a copy of production must not publish as production; a promoted or restored server may lack published rows",
			[]need{withSlot(), sql, server, replicating(), checkpointRead()},
			checkHistory,
		},
	}
}

func tableChecks() []check {
	sql, server, writable := connected(), inspected(), primary()
	return []check{
		{
			"table", "whether each outbox is a table whose rows reach the WAL under its name", "rows of an unlogged, foreign or distributed table, or of one that inherits from the outbox, are never published",
			[]need{withSlot(), sql, server},
			checkTables,
		},
		{
			"unlisted", "whether a table has the name or the columns of the outboxes, but is not listed, and shows no sign of another source", "if the application writes events there, they are never published",
			[]need{{met: sql.met}},
			checkUnlisted,
		},
		{
			"columns", "whether the mapped columns exist, have suitable types, and can hold the values of `only` and `published`", "without them no row can be published (exit 7)",
			[]need{sql, server},
			checkColumns,
		},
		{
			"rows", "whether the newest 100 rows (any 100, if finding those takes 2 s) can be published to their stream, and whether `only` and `published` select any; it fails if all of the newest would be parked",
			"a row that cannot be published is parked or stops the bridge, and later rows of its aggregate wait",
			[]need{sql, server},
			checkRows,
		},
		{
			"evidence", "whether up to 10,000 rows, the statistics or a foreign key [contradict the mapping](your-outbox.md#guesses-that-are-checked)",
			"events would be reordered, skipped or deleted without an error",
			[]need{sql, server},
			checkEvidence,
		},
		{
			"first-start", "until the first start: how many rows it publishes, skips and holds, what polling writes, which columns are not published, and whether another column contradicts that",
			"a row that has been published cannot be taken back",
			[]need{sql, server},
			checkFirstStart,
		},
		{
			"due", "whether an outbox has a column that is named like the time at which a row is due, and `outboxes[].due` is not set; if every row has such a time, it warns only when a sampled row is due later",
			"a row that is due next week would be published now",
			[]need{sql, server},
			checkDue,
		},
		{
			"time-zone", "whether a default or the newest rows contradict the zone in which times without one are read, or `due` has no zone on a server that is not in UTC",
			"rows are published hours early or late, and their age is wrong",
			[]need{sql, server},
			checkTimeZone,
		},
		{
			"publication", "whether it publishes every insert, with every column, under the table's name, and nothing else", "rows that it leaves out are lost without an error; PostgreSQL 18 only warns if the publication is missing",
			[]need{withSlot(), sql, server},
			checkPublication,
		},
		{
			"polling", "with `source.kind: poll`: whether the role may read and mark the rows, the columns of mark and order, whether a migration has lost the marks, the index of unpublished rows, foreign tables that read partitions, and whether a slot may publish the same table",
			"`tidegate run` needs privileges and columns to start, and an index of its own to be fast; rows that a slot publishes too are stored twice",
			[]need{withPolling(), sql, server},
			checkPolling,
		},
		{
			"order", "[what the table allows](your-outbox.md#what-your-table-allows): an exact order, verification and recovery; whether an outbox of `migrate` [draws `seq` at the commit](polling.md#order) if it is polled, and only then",
			"exact order, verification and recovery all need a column that grows with each insert",
			[]need{sql, server},
			checkOrder,
		},
		{
			"key", "whether an outbox has a primary key", "events are identified by their id: a second row with the same id may be dropped as a duplicate",
			[]need{sql, server},
			checkKeys,
		},
		{
			"growth", "by PostgreSQL's statistics, whether an outbox of 100,000 rows or 1 GiB has old rows and nothing deletes any. Partitions for a range or a list are left out, because statistics do not show that they are dropped. With `retention.keep`: whether `tidegate maintain` has [what it needs](maintenance.md#what-it-needs)",
			"published rows stay in the table until something deletes them; they fill the disk, and slow down backups and repairs",
			[]need{sql, server, writable},
			checkGrowth,
		},
		{
			"reads", "whether the role may read all rows of the outboxes", "replication needs no SELECT, but a first start with `slot.snapshot: publish` does, and so do commands that compare tables with streams",
			[]need{withSlot(), sql, server},
			checkReads,
		},
		{
			"features", "whether geometry can be looked up, by a trial look-up, whether some real geometries are usable, and whether the feature table is that of another tenant", "feature events need it; a feature hidden by row security would look deleted",
			[]need{sql, server, writable},
			checkFeatures,
		},
		{
			"previous-place", "whether the events of an outbox of features can say where a feature was", "consumers of an area keep a feature that has left it, and its old map tiles are not renewed",
			[]need{sql, server, writable},
			checkPreviousPlace,
		},
		{
			"features-publication", "with `geometry: wal`: whether the feature tables' changes are published, and every table has a replica identity", "`tidegate run` does not start without it; and if a published table has no replica identity, PostgreSQL refuses the application's own UPDATE and DELETE",
			[]need{withSlot(), sql, server},
			checkFollowing,
		},
		{
			"changes", "whether each of `tables` can be published: key, replica identity, columns, privileges, row security, publication, some real geometries; generated columns that [PostgreSQL 18](recovery.md#upgrade-postgresql) will refuse",
			"the table's changes are not published",
			[]need{withSlot(), sql, server},
			checkChanges,
		},
		{
			"secrets", "whether published columns look like secrets", "every consumer can read them, and an event cannot be taken back",
			[]need{{met: sql.met}},
			checkSecrets,
		},
		{
			"uncaptured", "whether changes that [capture triggers](tables.md#capture-triggers) could not write to the outbox wait in `tidegate.uncaptured`", "no event about them is published",
			[]need{sql},
			checkUncaptured,
		},
		{
			"anonymous", "whether [anonymous roles](security.md#anonymous-roles) or `PUBLIC` have privileges on an outbox, its partitions, or tidegate's own tables", "anybody could read or forge events",
			[]need{sql},
			checkAnonymous,
		},
		{
			"capture", "whether [capture triggers](tables.md#capture-triggers) were dropped or disabled, write to the outbox of another table, or are outdated", "changes get no events, or wrong ones",
			[]need{sql},
			checkCapture,
		},
		{
			"inboxes", "whether the bridge may read `tidegate_inbox`, if it exists", "the bridge's alerts miss a consumer that fails or falls behind",
			[]need{withInboxes()},
			checkInboxes,
		},
	}
}

func natsChecks() []check {
	nats, sql, server := natsConnected(), connected(), inspected()
	return []check{
		{
			"nats-connection", "whether the bridge can connect: address, TLS, credentials; whether a certificate expires within two weeks; and whether the server [cuts subjects with `@`](messages.md#older-servers-and-the-at-sign)", "nothing can be published without it", nil, checkNATS,
		},
		{
			"nats-login", "whether the server requires a login, and whether the bridge's password is sent encrypted",
			"a client that can publish to the bridge's subjects can make it lose events",
			[]need{nats},
			checkLogin,
		},
		{
			"nats-jetstream", "whether the account has JetStream, and whether that answers: a leaf node needs its link to the hub, and a cluster its quorum", "messages are stored there",
			[]need{nats},
			checkJetStream,
		},
		{
			"nats-permissions", "whether the user may publish to the outboxes' subjects, use the JetStream API and the KV buckets, and receive replies", "the server drops a message without permission and sends no reply",
			[]need{nats},
			checkPermissions,
		},
		{
			"nats-checkpoint", "whether the checkpoint can be read from the KV bucket, and whether a limit of the bucket could delete it", "the bridge resumes from it, and does not start if it cannot be read",
			[]need{withSlot(), nats, withJetStream()},
			checkCheckpoint,
		},
		{
			"source-kind", "whether the source was published with the other `source.kind` before", "a slot and polling do not share their progress, so rows would be stored twice",
			[]need{nats, withJetStream()},
			checkKind,
		},
		{
			"stream", "whether each stream exists or may be created, and covers the outboxes' subjects", "a message is stored only if a stream covers its subject; two streams cannot share a subject",
			[]need{nats, withJetStream()},
			checkStream,
		},
		{
			"stream-limits", "the stream's size limits and its discard policy", "with discard *old*, a full stream deletes acknowledged messages",
			[]need{nats, withJetStream()},
			checkLimits,
		},
		{
			"stream-max-age", "how long the stream keeps messages", "consumers that are offline for longer miss messages; rows must be kept longer than messages (`retention.keep`)",
			[]need{nats, withJetStream()},
			checkMaxAge,
		},
		{
			"stream-retention", "whether the stream removes consumed messages, or drops those without a consumer", "after a crash, the bridge reads the end of the stream to see which rows are stored",
			[]need{nats, withJetStream()},
			checkRetention,
		},
		{
			"stream-duplicates", "how long the stream recognizes duplicates (duplicate window)", "a row that is published again within this time is not stored twice",
			[]need{nats, withJetStream()},
			checkDuplicates,
		},
		{
			"stream-batches", "whether the stream takes atomic batches (nats-server 2.14.6 and later)", "without them, the events of one busy aggregate are stored several times as slowly",
			[]need{nats, withJetStream()},
			checkBatches,
		},
		{
			"stream-sizes", "whether the largest allowed row fits into a message", "a larger row is parked, or stops the bridge",
			[]need{nats, withJetStream()},
			checkSizes,
		},
		{
			"stream-storage", "whether messages are stored in files or in memory", "messages in memory are lost when the server restarts, and PostgreSQL no longer has their WAL",
			[]need{nats, withJetStream()},
			checkStorage,
		},
		{
			"stream-replicas", "whether the number of replicas fits the server, which should be three in a cluster, and whether all are current", "a single copy is lost with its machine; a server outside a cluster refuses more than one replica",
			[]need{nats, withJetStream()},
			checkReplicas,
		},
		{
			"account-limits", "whether the account has a tier and room for the streams and buckets, how full they are, and the buckets' replicas", "nothing is published while a stream or a bucket is missing or full",
			[]need{nats, withJetStream()},
			checkAccount,
		},
		{
			"stream-reads", "the reads that follow a crash, `max_consumers`, and direct gets behind a leaf node", "after a crash, the bridge reads what is stored before it publishes",
			[]need{nats, withJetStream()},
			checkRecovery,
		},
		{
			"stream-puback", "how durable an acknowledged message is: replicas, persist mode and, with `--nats-monitor`, `sync_interval`", "once messages are acknowledged, the bridge confirms their LSN, and PostgreSQL removes the WAL",
			[]need{nats, withJetStream()},
			checkPubAck,
		},
		{
			"status-index", "whether an index finds the pending rows of a large outbox", "without it, the bridge reads the whole table, and notices such rows late",
			[]need{withSlot(), sql, server, nats, withJetStream()},
			checkStatusIndex,
		},
		{
			"subjects", "how many subjects the streams have, and the outboxes produce", "each subject takes about 240 bytes of server memory while the stream has a message for it",
			[]need{sql, server},
			checkSubjects,
		},
		{
			"clocks", "the clock differences between the bridge, PostgreSQL and NATS", "ages, duplicate windows and `Tidegate-Committed-At` are compared across these clocks",
			[]need{sql},
			checkClocks,
		},
	}
}
