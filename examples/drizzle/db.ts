// db.ts
import { drizzle } from "drizzle-orm/node-postgres";
import pg from "pg";

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, connectionTimeoutMillis: 4_000, allowExitOnIdle: true });
// Without these listeners, a lost connection ends the process.
pool.on("error", console.error);
pool.on("connect", (client) => client.on("error", () => {}));

export const db = drizzle(pool);
