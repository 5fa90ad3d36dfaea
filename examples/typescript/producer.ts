// Takes orders. Each change of an order is committed together with its event.
//
//	npm run producer 10

import pg from "pg";

const db = new pg.Client({ connectionString: process.env.DATABASE_URL });

/** Runs work in a transaction: committed at the end, rolled back after an exception. */
async function transaction<T>(work: () => Promise<T>): Promise<T> {
  await db.query("BEGIN");
  try {
    const result = await work();
    const { command } = await db.query("COMMIT");
    if (command !== "COMMIT") throw new Error("the transaction was rolled back, because an SQL error was caught in it");
    return result;
  } catch (error) {
    await db.query("ROLLBACK");
    throw error;
  }
}

/** Creates an order and returns its id. */
function place(customer: string, cents: number): Promise<string> {
  return transaction(async () => {
    const { rows } = await db.query("INSERT INTO shop.orders (customer, cents) VALUES ($1, $2) RETURNING id", [customer, cents]);
    const order: string = rows[0].id; // pg returns a bigint as text
    await db.query("SELECT tidegate.emit('shop_order', $1, 'OrderPlaced', $2, aggregate_version => 1)", [order, { customer, cents }]);
    return order;
  });
}

class Declined extends Error {}

/** Marks an order as paid. If the card is declined, nothing is committed, and no event published. */
function pay(order: string, declined: boolean): Promise<void> {
  return transaction(async () => {
    const { rows } = await db.query("UPDATE shop.orders SET state = 'paid', version = version + 1 WHERE id = $1 RETURNING version", [order]);
    await db.query("SELECT tidegate.emit('shop_order', $1, 'OrderPaid', '{}', aggregate_version => $2)", [order, rows[0].version]);
    if (declined) throw new Declined("the card was declined");
  });
}

await db.connect();
for (let i = 0; i < Number(process.argv[2] ?? 10); i++) {
  const order = await place("Linus", 100 + i);
  try {
    await pay(order, i % 5 === 4);
  } catch (error) {
    if (!(error instanceof Declined)) throw error;
    console.log(`order ${order} not paid: ${error.message}`);
  }
}
await db.end();
