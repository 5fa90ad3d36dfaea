// schema.ts
import { bigint, integer, jsonb, pgTable, text, timestamp, uuid } from "drizzle-orm/pg-core";

export const outbox = pgTable("outbox", {
  id: uuid("id").primaryKey().defaultRandom(),
  seq: bigint("seq", { mode: "bigint" }).generatedAlwaysAsIdentity().unique(),
  aggregateType: text("aggregate_type").notNull(),
  aggregateId: text("aggregate_id").notNull(),
  eventType: text("event_type").notNull(),
  payload: jsonb("payload").notNull(),
  createdAt: timestamp("created_at", { withTimezone: true }).notNull().defaultNow(),
});

export const orders = pgTable("orders", {
  id: integer("id").primaryKey(),
  state: text("state").notNull(),
});

// The consumer's tables: its effect, and the ids of the events that it has applied.
export const parcels = pgTable("parcels", {
  orderId: integer("order_id").primaryKey(),
  state: text("state").notNull(),
});

export const processed = pgTable("processed", {
  msgId: text("msg_id").primaryKey(),
});
