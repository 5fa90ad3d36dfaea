// orders.test.ts
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { and, eq } from "drizzle-orm";
import { db } from "./db.ts";
import { pay, place } from "./orders.ts";
import { parcels } from "./schema.ts";

test("a paid order is sent", { timeout: 60_000 }, async ({ signal }) => {
  await place(4711, 4999);
  await pay(4711);
  const sent = and(eq(parcels.orderId, 4711), eq(parcels.state, "sent"));
  while ((await db.$count(parcels, sent)) === 0) await setTimeout(50, undefined, { signal });
});
