-- Outboxes whose rows or constraints contradict a name. A line "-- TABLE: A | B" lists parts of what is found for a table.
-- "!" marks a part that must be absent, "rows" a part that only the rows show, and "empty" one that only the empty table has.

-- numbers_each_transaction_outbox: empty version: sequence_number | empty It is assumed to | rows not published as the aggregate's version | rows order_by: created_at
CREATE TABLE numbers_each_transaction_outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), transaction_id int NOT NULL, sequence_number int NOT NULL,
  aggregate_id text NOT NULL DEFAULT 'a', payload jsonb, processed_at timestamp(0), created_at timestamp(0) NOT NULL DEFAULT '2026-01-15');

-- schema_version_outbox: empty columns.version: version | rows rises in none of 3
CREATE TABLE schema_version_outbox (id serial PRIMARY KEY, aggregate_id text DEFAULT 'a', version int NOT NULL DEFAULT 1, payload jsonb, created_at timestamptz, sent_at timestamptz);

-- created_again_outbox: empty columns.version: version | rows key: columns.version | rows It falls in 1 of | empty It is assumed to
CREATE TABLE created_again_outbox (LIKE schema_version_outbox INCLUDING ALL);

-- native_outbox: rows columns.version: "" | !It is assumed to
CREATE TABLE native_outbox (id serial PRIMARY KEY, aggregate_type text DEFAULT 'boat', aggregate_id text DEFAULT 'a', event_type text DEFAULT 'Moved',
  aggregate_version bigint, payload jsonb, created_at timestamptz, sent_at timestamptz);

-- events_of_a_store: it is an event store | empty columns.version: version
CREATE TABLE events_of_a_store (id serial PRIMARY KEY, aggregate_id text DEFAULT 'a', version int NOT NULL DEFAULT 1, event_type text, payload jsonb, created_at timestamptz);

-- seq_restarts_outbox: rows order_by: created_at | rows not ordered by seq
CREATE TABLE seq_restarts_outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregate_id text DEFAULT 'a', seq int NOT NULL, payload jsonb,
  created_at timestamptz NOT NULL, sent_at timestamptz);

-- category_in_type_outbox: event_type: message_type
CREATE TABLE category_in_type_outbox (id serial PRIMARY KEY, type text NOT NULL, message_type text NOT NULL, payload jsonb, sent_at timestamptz);

-- category_in_message_type_outbox: empty event_type: message_type | rows event_type: type
CREATE TABLE category_in_message_type_outbox (LIKE category_in_type_outbox INCLUDING ALL);

-- id_of_a_tenant_outbox: rows skipped: column id repeats in 1 of 2
CREATE TABLE id_of_a_tenant_outbox (tenant int, id int, payload jsonb, sent_at timestamptz, PRIMARY KEY (tenant, id));

-- id_beside_a_counter_outbox: rows identified by n
CREATE TABLE id_beside_a_counter_outbox (n serial, id int, payload jsonb, sent_at timestamptz);

-- lob_outbox: rows skipped: column payload refers to large objects
CREATE TABLE lob_outbox (id serial PRIMARY KEY, payload text);

-- numbers_outbox: !large objects
CREATE TABLE numbers_outbox (id serial PRIMARY KEY, payload text, sent_at timestamptz);

-- referred_to_outbox: public.receipts, so its rows must not be marked or deleted
CREATE TABLE referred_to_outbox (id serial PRIMARY KEY, payload jsonb);
CREATE TABLE receipts (event int REFERENCES referred_to_outbox ON DELETE CASCADE);

-- debezium_outbox: empty key: rows | empty has the columns of Debezium | empty rows: deleted
CREATE TABLE debezium_outbox (id uuid PRIMARY KEY, aggregatetype text, aggregateid text, type text, payload jsonb, seq bigserial, sent_at timestamptz);

-- emptied_outbox: rows is empty after 2 inserts
CREATE TABLE emptied_outbox (id serial PRIMARY KEY, payload jsonb, sent_at timestamptz);

-- cleaned_up_outbox: !is empty after
CREATE TABLE cleaned_up_outbox (LIKE emptied_outbox INCLUDING ALL);

-- Rows
INSERT INTO numbers_each_transaction_outbox (transaction_id, sequence_number) VALUES (1, 0), (1, 1), (2, 0), (2, 1);
INSERT INTO schema_version_outbox (created_at) SELECT to_timestamp(n) FROM generate_series(1, 4) n;
INSERT INTO events_of_a_store (created_at) SELECT to_timestamp(n) FROM generate_series(1, 4) n;
INSERT INTO created_again_outbox (version, created_at) SELECT 1 + n % 3, to_timestamp(n) FROM generate_series(0, 5) n;
INSERT INTO native_outbox (aggregate_version, created_at) SELECT n % 2, to_timestamp(n) FROM generate_series(0, 9) n;
INSERT INTO seq_restarts_outbox (seq, created_at) SELECT n % 2, to_timestamp(n / 2) FROM generate_series(0, 9) n;
INSERT INTO category_in_type_outbox (type, message_type) VALUES ('event', 'Placed'), ('event', 'Paid');
INSERT INTO category_in_message_type_outbox (message_type, type) VALUES ('event', 'Placed'), ('event', 'Paid');
INSERT INTO id_of_a_tenant_outbox VALUES (1, 1), (2, 1);
INSERT INTO id_beside_a_counter_outbox (id) VALUES (1), (1);
INSERT INTO lob_outbox (payload) VALUES (lo_from_bytea(0, '{}')), ('7');
INSERT INTO numbers_outbox (payload) VALUES ('1'), ('9999999999');
INSERT INTO debezium_outbox (id) VALUES (gen_random_uuid());
INSERT INTO emptied_outbox (payload) VALUES ('1'), ('2');
DELETE FROM emptied_outbox;
INSERT INTO cleaned_up_outbox (payload) VALUES ('1');
UPDATE cleaned_up_outbox SET sent_at = now();
DELETE FROM cleaned_up_outbox;
