// Packs a parcel for each order, and sends it when the order is paid. Each event takes effect exactly once, and the events of an
// order in their order. Kill it at any time, and start it again.
//
//	npm run consumer
//	npm run consumer 4    in parallel, for the subject "outbox.{aggregate_type}.{partition:4}"
//
// Run it under a supervisor: it ends with an error when its stream or its JetStream consumer is gone. An event that fails blocks its
// partition until you fix the cause, or skip it with the statement in the log. See "In production" in ../README.md.

import { AckPolicy, type ConsumerMessages, type JsMsg, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, nanos } from "@nats-io/transport-node";
import pg from "pg";

// Each consumer of a stream or a database needs its own name. Under a new name, every event is applied again.
const name = "shipping";
const stream = "OUTBOX";
const prefix = "outbox.shop_order.";
const partitions = Number(process.argv[2] ?? 0);
if (!Number.isInteger(partitions) || partitions < 0) throw new Error("the argument is the N of {partition:N} in the subject");
const subjects = partitions > 0 ? Array.from({ length: partitions }, (_, i) => prefix + i) : [`${prefix}*`];
// No row stays in the outbox for longer than this. With 0, rows may stay without limit, and so do their ids.
const outboxDays = Number(process.env.OUTBOX_KEEP_DAYS ?? 0);
if (!Number.isInteger(outboxDays) || outboxDays < 0) throw new Error("OUTBOX_KEEP_DAYS must be a whole number of days");

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, connectionTimeoutMillis: 10_000, query_timeout: 40_000 });
// A lost connection is an event that ends the process unless someone listens. The pool replaces it, and the message comes again.
pool.on("error", (error) => console.error(`PostgreSQL: ${error}`));
pool.on("connect", (db) => db.on("error", () => {}));
const nats = await connect({ servers: process.env.NATS_URL, maxReconnectAttempts: -1 });
const manager = await jetstreamManager(nats);
if (partitions > 0) {
  await checkPartitions();
  setInterval(() => checkPartitions().catch(console.error), 60_000).unref();
}
if (outboxDays > 0) {
  prune().catch(console.error);
  setInterval(() => prune().catch(console.error), 60_000).unref();
}
const consumers = await Promise.all(subjects.map(subscribe));
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => Promise.all(consumers.map((messages) => messages.close())));
await Promise.all(consumers.map(work));
if (nats.isClosed()) throw new Error(`the connection to NATS is closed for good: ${await nats.closed()}`);
await nats.drain();
await pool.end();

/** Fails if the stream has orders that no partition would receive. */
async function checkPartitions(): Promise<void> {
  const { state } = await manager.streams.info(stream, { subjects_filter: `${prefix}>` });
  const unread = Object.keys(state.subjects ?? {}).find((subject) => !subjects.includes(subject));
  if (unread) throw new Error(`${unread} is in none of ${partitions} partitions: pass the N of {partition:N} in the subject`);
}

/** Deletes the ids of events that cannot come again. A replay can publish a row on its last day, and the stream then has it for max_age. */
async function prune(): Promise<void> {
  const { config } = await manager.streams.info(stream);
  if (config.max_age === 0) throw new Error(`no id is deleted, because stream ${stream} has no max_age: set one, or unset OUTBOX_KEEP_DAYS`);
  const seconds = (outboxDays + 1) * 86_400 + config.max_age / 1e9;
  while (!pool.ending) {
    const { rowCount } = await pool.query(
      `DELETE FROM shop.processed WHERE (consumer, msg_id) IN (
         SELECT consumer, msg_id FROM shop.processed WHERE consumer = $1 AND at < now() - make_interval(secs => $2) LIMIT 10000)`,
      [name, seconds],
    );
    if (rowCount === 0) return;
  }
}

/** One message at a time, among all processes: the next comes only after this one is acknowledged, so a redelivery cannot change the order. */
async function subscribe(subject: string, partition: number): Promise<ConsumerMessages> {
  const durable = partitions > 0 ? `${name}-${partition}` : name;
  await manager.consumers.add(stream, {
    durable_name: durable,
    filter_subject: subject,
    ack_policy: AckPolicy.Explicit,
    max_ack_pending: 1,
    ack_wait: nanos(5_000),
  });
  const consumer = await jetstream(nats).consumers.get(stream, durable);
  // Without abort_on_missing_resource, the client waits in silence for a deleted consumer to come back.
  return consumer.consume({ abort_on_missing_resource: true, expires: 10_000 });
}

async function work(messages: ConsumerMessages): Promise<void> {
  for await (const message of messages) {
    const id = message.headers?.get("Nats-Msg-Id");
    if (!id) {
      console.error(`${message.subject}: message ${message.seq} is skipped: it has no Nats-Msg-Id, so it is not from tidegate`);
      message.ack();
      continue;
    }
    try {
      await once(id, message);
      message.ack(); // after the commit: if it gets lost, the message comes again, and is recognised
    } catch (error) {
      const skip = `INSERT INTO shop.processed (consumer, msg_id) VALUES (${pg.escapeLiteral(name)}, ${pg.escapeLiteral(id)});`;
      console.error(`${message.subject}: ${error}\n  Trying again. Only if this event can never be applied, skip it: ${skip}`);
      message.nak(1_000); // the same message again in a second
    }
  }
}

/** Applies an event, unless it was applied before. Its id and its effect are committed together. */
async function once(id: string, message: JsMsg): Promise<void> {
  const db = await pool.connect();
  try {
    // The limits keep a lock, or an instance that has vanished, from blocking the partition in silence.
    await db.query("BEGIN; SET LOCAL statement_timeout = '30s'; SET LOCAL idle_in_transaction_session_timeout = '30s'");
    const { rowCount } = await db.query("INSERT INTO shop.processed (consumer, msg_id) VALUES ($1, $2) ON CONFLICT DO NOTHING", [name, id]);
    if (rowCount === 1) await apply(db, message);
    // If apply has caught an SQL error, COMMIT would roll back without an error. This statement fails instead.
    const kept = await db.query("SELECT FROM shop.processed WHERE consumer = $1 AND msg_id = $2", [name, id]);
    if (kept.rowCount === 0) throw new Error("apply has rolled back the transaction: use a savepoint");
    await db.query("COMMIT");
    db.release();
  } catch (error) {
    db.release(true); // closes the connection, which may be broken, and so rolls back
    throw error;
  }
}

/** Must not commit or roll back. To go on after an SQL error, set a SAVEPOINT before the statement, and ROLLBACK TO it. */
async function apply(db: pg.PoolClient, message: JsMsg): Promise<void> {
  const order = message.headers?.get("Tidegate-Aggregate-Id");
  switch (message.headers?.get("Tidegate-Event-Type")) {
    case "OrderPlaced":
      await db.query("INSERT INTO shop.parcels (order_id) VALUES ($1)", [order]);
      break;
    case "OrderPaid": {
      const { rowCount } = await db.query("UPDATE shop.parcels SET sent = sent + 1 WHERE order_id = $1", [order]);
      if (rowCount === 0) throw new Error(`order ${order} has no parcel`);
    }
  }
}
