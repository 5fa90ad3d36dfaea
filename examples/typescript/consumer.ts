// Packs a parcel for each order, and sends it when the order is paid. Each event takes effect exactly once, and the events of an
// order in their order. Kill it at any time, and start it again.
//
//	npm run consumer
//	npm run consumer 4    in parallel, for the subject "outbox.{aggregate_type}.{partition:4}"

import { AckPolicy, type ConsumerMessages, type JsMsg, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, nanos } from "@nats-io/transport-node";
import pg from "pg";

const prefix = "outbox.shop_order.";
const partitions = Number(process.argv[2] ?? 0);
if (!Number.isInteger(partitions) || partitions < 0) throw new Error("the argument is the N of {partition:N} in the subject");
const subjects = partitions > 0 ? Array.from({ length: partitions }, (_, i) => prefix + i) : [`${prefix}*`];

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
// A lost connection is an event that ends the process unless someone listens. The pool replaces it, and the message comes again.
pool.on("error", (error) => console.error(`PostgreSQL: ${error}`));
pool.on("connect", (db) => db.on("error", () => {}));
const nats = await connect({ servers: process.env.NATS_URL, maxReconnectAttempts: -1 });
const manager = await jetstreamManager(nats);
if (partitions > 0) {
  await checkPartitions();
  setInterval(() => checkPartitions().catch(console.error), 60_000).unref();
}
const consumers = await Promise.all(subjects.map(subscribe));
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => Promise.all(consumers.map((messages) => messages.close())));
await Promise.all(consumers.map(work));
if (nats.isClosed()) throw new Error(`the connection to NATS is closed for good: ${await nats.closed()}`);
await nats.drain();
await pool.end();

/** Fails if the stream has orders that no partition would receive. */
async function checkPartitions(): Promise<void> {
  const { state } = await manager.streams.info("OUTBOX", { subjects_filter: `${prefix}>` });
  const unread = Object.keys(state.subjects ?? {}).find((subject) => !subjects.includes(subject));
  if (unread) throw new Error(`${unread} is in none of ${partitions} partitions: pass the N of {partition:N} in the subject`);
}

/** One message at a time, among all processes: the next comes only after this one is acknowledged, so a redelivery cannot change the order. */
async function subscribe(subject: string, partition: number): Promise<ConsumerMessages> {
  const { name } = await manager.consumers.add("OUTBOX", {
    durable_name: partitions > 0 ? `shipping-${partition}` : "shipping",
    filter_subject: subject,
    ack_policy: AckPolicy.Explicit,
    max_ack_pending: 1,
    ack_wait: nanos(5_000),
  });
  const consumer = await jetstream(nats).consumers.get("OUTBOX", name);
  return consumer.consume();
}

async function work(messages: ConsumerMessages): Promise<void> {
  for await (const message of messages) {
    try {
      const db = await pool.connect();
      await once(db, message).finally(() => db.release());
      message.ack(); // after the commit: if it gets lost, the message comes again, and is recognised
    } catch (error) {
      console.error(`${message.subject}: ${error}`);
      message.nak(1_000); // the same message again in a second
    }
  }
}

/** Applies an event, unless it was applied before. Its id and its effect are committed together. */
async function once(db: pg.PoolClient, message: JsMsg): Promise<void> {
  await db.query("BEGIN");
  try {
    const id = message.headers?.get("Nats-Msg-Id");
    const { rowCount } = await db.query("INSERT INTO shop.processed (msg_id) VALUES ($1) ON CONFLICT DO NOTHING", [id]);
    if (rowCount === 1) await apply(db, message);
    await db.query("COMMIT");
  } catch (error) {
    await db.query("ROLLBACK");
    throw error;
  }
}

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
