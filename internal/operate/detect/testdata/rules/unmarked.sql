-- What becomes of the rows of a table without a mark (finish.go). rules_test.go explains the format.

-- Columns whose names show another purpose are no mark.
CREATE TABLE other_purposes_outbox (LIKE event INCLUDING ALL,
  occurred_at timestamptz, modified_at timestamptz, expires_at timestamptz, locked boolean, priority int DEFAULT 5);
--> nothing

-- A relay that counts attempts, and marks nothing, deletes what it has sent.
CREATE TABLE counting_outbox (LIKE event INCLUDING ALL, attempts int);
--> its relay deletes

-- An ORM turns the relay's DELETE into a mark.
CREATE TABLE soft_delete_outbox (LIKE event INCLUDING ALL, deleted_at timestamptz);
--> published: {column: deleted_at}

-- A table that is not named outbox may be the application's history.
CREATE TABLE domain_events (LIKE event INCLUDING ALL);
--> not polled: no column marks its published rows, and nothing shows that they may be deleted: …

-- Another table lists the rows that were delivered.
CREATE TABLE referred_outbox (LIKE event INCLUDING ALL);
CREATE TABLE deliveries (row_id bigint REFERENCES referred_outbox);
--> not polled: its relay appears to keep its position in public.deliveries, …
--> note: Table public.deliveries appears to hold the offsets or deliveries of its relay, …

-- Another table of its schema is named like the relay's position.
CREATE SCHEMA by_name;
CREATE TABLE by_name.shop_outbox (LIKE event INCLUDING ALL);
CREATE TABLE by_name.relay_offsets (n bigint);
--> not polled: its relay appears to keep its position in by_name.relay_offsets, …
--> note: Table by_name.relay_offsets appears to hold …

-- Another table of its schema has a column for that position.
CREATE SCHEMA by_column;
CREATE TABLE by_column.mill_outbox (LIKE event INCLUDING ALL);
CREATE TABLE by_column.readers (last_processed_id bigint);
--> not polled: its relay appears to keep its position in by_column.readers, …
--> note: Table by_column.readers appears to hold …

-- A column that may be the mark outranks such a table.
CREATE SCHEMA both_signs;
CREATE TABLE both_signs.farm_outbox (LIKE event INCLUDING ALL, enviado boolean);
CREATE TABLE both_signs.relay_offsets (n bigint);
--> asks: Which column shows that a row is published? …
-->   {column: enviado}
-->   {}, and delete
