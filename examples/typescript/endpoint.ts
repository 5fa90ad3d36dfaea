// Receives events from `tidegate deliver`. It packs a parcel for each order, and sends it when the order is paid. An event can arrive
// more than once, and takes effect once. Kill it at any time, and start it again.
//
//	INBOX_TOKEN=secret npm run endpoint
//
// See ../../docs/deliver.md.

import { createHash, timingSafeEqual } from "node:crypto";
import { createServer, type IncomingMessage } from "node:http";
import { buffer } from "node:stream/consumers";
import pg from "pg";

interface OutboxEvent {
  id: string;
  type: string | undefined;
  aggregateId: string | undefined;
  body: Buffer;
}

/** The database cannot be used at present, whatever the event. The answer is 503, which uses up no attempt. */
class Unavailable extends Error {}

// Each consumer of a database needs its own name.
const name = "shipping";
const token = process.env.INBOX_TOKEN?.trim();
if (!token) throw new Error("set INBOX_TOKEN, here and for tidegate deliver: without a token, anyone could post events");

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, connectionTimeoutMillis: 4_000, query_timeout: 25_000 });
// A lost connection is an event that ends the process unless someone listens. The pool replaces it.
pool.on("error", (error) => console.error(`PostgreSQL: ${error}`));
pool.on("connect", (db) => db.on("error", () => {}));

// By default, Node.js refuses headers of more than 16 KiB, and drops some of very many in silence.
const server = createServer({ maxHeaderSize: 1 << 20 }, async (request, response) => {
  response.setHeader("Content-Type", "text/plain; charset=utf-8");
  try {
    response.statusCode = await answer(request);
    response.end();
  } catch (error) {
    console.error(`${request.headers["nats-msg-id"] ?? request.method}: ${error}`);
    response.statusCode = error instanceof Unavailable ? 503 : 500;
    response.end(String(error)); // `tidegate consumers show` prints it as the reason
  }
});
server.maxHeadersCount = 0;
server.listen(Number(process.env.PORT ?? 8080), process.env.HOST ?? "127.0.0.1", () => console.log(`listening on ${JSON.stringify(server.address())}`));
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => server.close(() => pool.end()));

/** Returns the status of the answer. */
async function answer(request: IncomingMessage): Promise<number> {
  if (!timingSafeEqual(digest(request.headers.authorization ?? ""), digest(`Bearer ${token}`))) return 401;
  if (request.method === "GET") {
    await pool.query("SELECT FROM shop.processed LIMIT 1").catch(unavailable); // a GET asks whether events can be applied
    return 204;
  }
  if (request.method !== "POST") return 405;
  const id = header(request, "nats-msg-id");
  if (!id) return 400;
  const body = await buffer(request);
  await once({ id, type: header(request, "tidegate-event-type"), aggregateId: header(request, "tidegate-aggregate-id"), body });
  return 204; // after the commit: if the answer gets lost, the event comes again, and is recognised
}

function digest(text: string): Buffer {
  return createHash("sha256").update(text).digest();
}

function header(request: IncomingMessage, field: string): string | undefined {
  const value = request.headers[field];
  return typeof value === "string" ? decodeURIComponent(value) : undefined;
}

function unavailable(error: unknown): never {
  throw new Unavailable(`PostgreSQL: ${error}`);
}

/** Applies an event, unless it was applied before. Its id and its effect are committed together. */
async function once(event: OutboxEvent): Promise<void> {
  const db = await pool.connect().catch(unavailable);
  try {
    // The limits are below the 30 s after which tidegate deliver gives up on a request.
    await db.query("BEGIN; SET LOCAL statement_timeout = '20s'; SET LOCAL idle_in_transaction_session_timeout = '20s'");
    const { rowCount } = await db.query("INSERT INTO shop.processed (consumer, msg_id) VALUES ($1, $2) ON CONFLICT DO NOTHING", [name, event.id]);
    if (rowCount === 1) await apply(db, event);
    // If apply has caught an SQL error, COMMIT rolls back without an error. Only its tag says so.
    const { command } = await db.query("COMMIT");
    if (command !== "COMMIT") throw new Error("the transaction was rolled back, because apply has caught an SQL error: use a savepoint");
    const kept = await db.query("SELECT FROM shop.processed WHERE consumer = $1 AND msg_id = $2", [name, event.id]);
    if (kept.rowCount === 0) throw new Error("apply has rolled back the transaction: use a savepoint");
    db.release();
  } catch (error) {
    const connected = await db.query("ROLLBACK").then(Boolean, () => false);
    db.release(true); // the next connection may reach a new primary
    const cannotWrite = error instanceof pg.DatabaseError && ["25006", "53100"].includes(error.code ?? ""); // read-only, or a full disk
    if (!connected || cannotWrite) unavailable(error);
    throw error;
  }
}

/** Must not commit or roll back. To go on after an SQL error, set a SAVEPOINT before the statement, and ROLLBACK TO it. */
async function apply(db: pg.PoolClient, event: OutboxEvent): Promise<void> {
  switch (event.type) {
    case "OrderPlaced":
      await db.query("INSERT INTO shop.parcels (order_id) VALUES ($1)", [event.aggregateId]);
      break;
    case "OrderPaid": {
      const { rowCount } = await db.query("UPDATE shop.parcels SET sent = sent + 1 WHERE order_id = $1", [event.aggregateId]);
      if (rowCount === 0) throw new Error(`order ${event.aggregateId} has no parcel`);
    }
  }
}
