// orders.ts
import { eq } from "drizzle-orm";
import { db } from "./db.ts";
import { orders, outbox } from "./schema.ts";

export async function place(id: number, cents: number): Promise<void> {
  await db.transaction(async (tx) => {
    await tx.insert(orders).values({ id, state: "placed" });
    await tx.insert(outbox).values({ aggregateType: "order", aggregateId: String(id), eventType: "OrderPlaced", payload: { cents } });
  });
}

export async function pay(id: number): Promise<void> {
  await db.transaction(async (tx) => {
    const changed = await tx.update(orders).set({ state: "paid" }).where(eq(orders.id, id)).returning();
    if (changed.length === 0) throw new Error(`there is no order ${id}`);
    await tx.insert(outbox).values({ aggregateType: "order", aggregateId: String(id), eventType: "OrderPaid", payload: {} });
  });
}
