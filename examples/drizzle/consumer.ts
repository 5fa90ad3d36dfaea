// consumer.ts
import { createHash, timingSafeEqual } from "node:crypto";
import { createServer, type IncomingMessage } from "node:http";
import { text } from "node:stream/consumers";
import { eq } from "drizzle-orm";
import { db } from "./db.ts";
import { parcels, processed } from "./schema.ts";

const token = process.env.INBOX_TOKEN;
if (!token) throw new Error("set INBOX_TOKEN");
const digest = (value: string) => createHash("sha256").update(value).digest();

async function apply(request: IncomingMessage): Promise<void> {
  const header = (name: string) => decodeURIComponent(String(request.headers[name] ?? ""));
  const msgId = header("nats-msg-id");
  const orderId = Number(header("tidegate-aggregate-id"));
  const payload = await text(request);
  await db.transaction(async (tx) => {
    const fresh = await tx.insert(processed).values({ msgId }).onConflictDoNothing().returning();
    if (fresh.length === 0) return; // applied before
    switch (header("tidegate-event-type")) {
      case "OrderPlaced":
        await tx.insert(parcels).values({ orderId, state: "packed" });
        break;
      case "OrderPaid":
        await tx.update(parcels).set({ state: "sent" }).where(eq(parcels.orderId, orderId));
    }
    // This fails if an SQL error was caught above. COMMIT would roll back without an error.
    await tx.select().from(processed).where(eq(processed.msgId, msgId));
  });
  console.log(`${header("tidegate-event-type")} ${orderId} ${payload}`);
}

createServer(async (request, response) => {
  if (!timingSafeEqual(digest(request.headers.authorization ?? ""), digest(`Bearer ${token}`))) {
    response.writeHead(401).end();
    return;
  }
  const isEvent = request.method === "POST"; // a GET asks whether the database is up
  try {
    await (isEvent ? apply(request) : db.select().from(processed).limit(1));
    response.writeHead(204).end();
  } catch (error) {
    const reason = error instanceof Error ? (error.cause ?? error) : error; // Drizzle wraps PostgreSQL's error
    response.writeHead(isEvent ? 500 : 503).end(String(reason));
  }
}).listen(8080, "127.0.0.1");
