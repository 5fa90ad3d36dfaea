// drizzle.config.ts
import { defineConfig } from "drizzle-kit";

export default defineConfig({
  dialect: "postgresql",
  schema: "./schema.ts",
  schemaFilter: ["public"], // leaves the schema tidegate_inbox alone
  dbCredentials: { url: process.env.DATABASE_URL ?? "" },
});
