-- Outboxes in the style of common frameworks, from memory. A line "-- TABLE: A | B" lists parts of what is found for a table.
-- "!" marks a part that must be absent, and "rows" a part that only the rows show.

-- rails_outboxes: columns.id: id | columns.event_type: event | columns.aggregate_id: aggregate_identifier | columns.aggregate_type: aggregate | !published. | !deletes
CREATE TABLE rails_outboxes (id bigserial PRIMARY KEY, identifier uuid NOT NULL UNIQUE, event varchar NOT NULL, payload jsonb,
  aggregate varchar NOT NULL, aggregate_identifier varchar NOT NULL, created_at timestamp NOT NULL, updated_at timestamp NOT NULL);

-- event_store_marked: event store | !published
CREATE TABLE event_store_marked (id bigserial PRIMARY KEY, event_type text NOT NULL, data jsonb NOT NULL, created_at timestamptz NOT NULL, sent_at timestamptz);

-- event_store_events: columns.id: event_id | order_by: id | event store | !published.
CREATE TABLE event_store_events (id bigserial PRIMARY KEY, event_id uuid NOT NULL UNIQUE, event_type varchar NOT NULL, metadata bytea,
  data bytea NOT NULL, created_at timestamp NOT NULL, valid_at timestamp);

-- laravel_outbox: columns.id: uuid | pending: [pending] | done: sent | published.at: sent_at | status is processing, failed | due: available_at
CREATE TABLE laravel_outbox (id bigserial PRIMARY KEY, uuid uuid NOT NULL UNIQUE, event_name varchar NOT NULL, payload json NOT NULL,
  status varchar(255) NOT NULL DEFAULT 'pending' CHECK (status IN ('pending', 'processing', 'sent', 'failed')),
  available_at timestamp(0), sent_at timestamp(0), created_at timestamp(0), updated_at timestamp(0));

-- stored_events: payload: event_properties | event_type: event_class | aggregate_id: aggregate_uuid | headers: meta_data | event store
CREATE TABLE stored_events (id bigserial PRIMARY KEY, aggregate_uuid uuid, aggregate_version bigint, event_class varchar NOT NULL,
  event_properties jsonb NOT NULL, meta_data jsonb NOT NULL, created_at timestamp NOT NULL, UNIQUE (aggregate_uuid, aggregate_version));

-- shop_outboxmessage: subject: outbox.{column:routing_key...} | order_by: created | rows published.pending: [NEW] | rows published.done: DELIVERED
CREATE TABLE shop_outboxmessage (id uuid PRIMARY KEY, exchange varchar NOT NULL, routing_key varchar NOT NULL, body jsonb NOT NULL,
  state varchar(16) NOT NULL, modified timestamptz NOT NULL, created timestamptz NOT NULL);

-- typeorm_outbox: published.column: isPublished | subject: outbox.{column:eventName...} | aggregate_id: aggregateId | !published.at
CREATE TABLE typeorm_outbox (id uuid PRIMARY KEY, "eventName" varchar NOT NULL, "aggregateId" uuid, payload jsonb NOT NULL,
  "isPublished" boolean NOT NULL DEFAULT false, "createdAt" timestamp NOT NULL DEFAULT now(), "deletedAt" timestamp);
CREATE INDEX ON typeorm_outbox (id) WHERE "deletedAt" IS NULL;

-- nest_outbox_event: created_at: inserted_at | payload: event_payload | deletes
CREATE TABLE nest_outbox_event (id serial PRIMARY KEY, event_name varchar NOT NULL, event_payload jsonb NOT NULL, retry_count int,
  expire_at bigint NOT NULL, inserted_at bigint NOT NULL);

-- transactional_outbox: published.column: processed_at | event_type: message_type | headers: metadata | !subject
CREATE TABLE transactional_outbox (id uuid PRIMARY KEY, aggregate_type text NOT NULL, aggregate_id text NOT NULL, message_type text NOT NULL,
  segment text, payload jsonb NOT NULL, metadata jsonb, locked_until timestamptz NOT NULL DEFAULT to_timestamp(0),
  created_at timestamptz NOT NULL DEFAULT clock_timestamp(), abandoned_at timestamptz, processed_at timestamptz);

-- txno_outbox: skipped | Java method calls
CREATE TABLE txno_outbox (id varchar(36) PRIMARY KEY, invocation text, nextattempttime timestamp, attempts int, blocked boolean, version int,
  processed boolean, topic varchar NOT NULL DEFAULT '*', seq bigint);

-- Sales_OutboxData: skipped | transport operations
CREATE TABLE "Sales_OutboxData" ("MessageId" varchar(200) PRIMARY KEY, "Dispatched" boolean NOT NULL DEFAULT false, "DispatchedAt" timestamp,
  "PersistenceVersion" varchar(23), "Operations" jsonb NOT NULL);

-- domain_event_entry: columns.id: event_identifier | order_by: global_index | aggregate_type: {column: type | event_type: payload_type | event store
CREATE TABLE domain_event_entry (global_index bigint PRIMARY KEY, event_identifier varchar NOT NULL UNIQUE, meta_data bytea, payload bytea NOT NULL,
  payload_type varchar NOT NULL, time_stamp varchar NOT NULL, aggregate_identifier varchar NOT NULL, sequence_number bigint NOT NULL, type varchar);

-- hibernate_outbox: skipped | large objects
CREATE TABLE hibernate_outbox (id bigint PRIMARY KEY, type varchar, payload oid);

-- ecto_outbox: published.column: shipped_at | created_at: inserted_at | rows Erlang terms
CREATE TABLE ecto_outbox (id bigserial PRIMARY KEY, type varchar NOT NULL, data bytea, shipped_at timestamp, inserted_at timestamp NOT NULL);
CREATE INDEX ON ecto_outbox (id) WHERE shipped_at IS NULL;

-- IntegrationEventLog: columns.id: EventId | done: "2" | order_by: CreationTime | {value: application/json}
CREATE TABLE "IntegrationEventLog" ("EventId" uuid PRIMARY KEY, "EventTypeName" text NOT NULL, "State" int NOT NULL, "TimesSent" int NOT NULL,
  "CreationTime" timestamptz NOT NULL, "Content" text NOT NULL);

-- to_kafka: payload: value | aggregate_id: key | subject: outbox.{column:topic...} | published.column: sent | rows event_type: {column: headers, path: type
CREATE TABLE to_kafka (n bigserial PRIMARY KEY, topic text NOT NULL, key text, value bytea, headers text, sent boolean NOT NULL DEFAULT false);

-- DOMAIN_EVENTS: pending: [READY] | done: DISPATCHED | STATUS is DEAD | order_by: [OCCURRED_ON, VERSION] | !event store
CREATE TYPE progress AS ENUM ('READY', 'DEAD', 'DISPATCHED');
CREATE TABLE "DOMAIN_EVENTS" ("EVENT_ID" char(26) PRIMARY KEY, "ENTITY_ID" text NOT NULL, "VERSION" int NOT NULL, "EVENT_TYPE" text NOT NULL,
  "EVENT_DATA" text, "STATUS" progress NOT NULL, "OCCURRED_ON" timestamptz NOT NULL);

-- indexed_outbox: pending: [queued, retry] | asks | columns.id: id
CREATE TABLE indexed_outbox (id bigserial PRIMARY KEY, event_id uuid NOT NULL, subject text NOT NULL, data jsonb, status varchar NOT NULL);
CREATE INDEX ON indexed_outbox (id) WHERE status IN ('queued', 'retry');

-- letter_outbox: published.column: processed | pending: ["N"] | done: "Y"
CREATE TABLE letter_outbox (id serial PRIMARY KEY, message text, processed char(1) NOT NULL DEFAULT 'N');

-- epoch_outbox: published.column: sent_at | rows another unit | rows columns.created_at: ""
CREATE TABLE epoch_outbox (id serial PRIMARY KEY, payload json, attempts int, created_at bigint NOT NULL, sent_at bigint);

-- zero_outbox: rows asks
CREATE TABLE zero_outbox (id serial PRIMARY KEY, payload json, sent_at bigint);

-- synced_outbox: published.column: synced_at
CREATE TABLE synced_outbox (id serial PRIMARY KEY, payload json, attempts int, synced_at timestamptz);

-- eventsauce_outbox: published.column: consumed
CREATE TABLE eventsauce_outbox (id serial PRIMARY KEY, consumed boolean NOT NULL DEFAULT false, payload varchar NOT NULL);

-- broker_outbox: published.column: has_been_sent | published.at: sent_to_kafka_at
CREATE TABLE broker_outbox (id serial PRIMARY KEY, payload json, has_been_sent boolean NOT NULL, sent_to_kafka_at timestamptz);

-- gorm_outbox: published.column: deleted_at
CREATE TABLE gorm_outbox (id serial PRIMARY KEY, created_at timestamptz, updated_at timestamptz, deleted_at timestamptz, payload json);

-- german_outbox: asks | {column: gesendet_am} | !published.column
CREATE TABLE german_outbox (id serial PRIMARY KEY, daten json, attempts int, erstellt_am timestamptz NOT NULL, gesendet_am timestamptz);

-- flagged_outbox: asks | {column: enviado} | !published.column
CREATE TABLE flagged_outbox (id serial PRIMARY KEY, payload json, enviado boolean, deleted_at timestamptz);

-- kafka_status_outbox: asks | {column: kafka_status
CREATE TABLE kafka_status_outbox (id serial PRIMARY KEY, payload json, kafka_status text);

-- leased_outbox: deletes | !asks | due: available_at
CREATE TABLE leased_outbox (id serial PRIMARY KEY, payload json, locked boolean, locked_until timestamptz, available_at timestamptz,
  created_at timestamptz, occurred_at timestamptz, modified_at timestamptz);

-- checked_outbox: pending: ["1"] | done: "2" | asks
CREATE TABLE checked_outbox (id serial PRIMARY KEY, payload json, status_id smallint NOT NULL CHECK (status_id IN (1, 2, 3)));

-- from_one_outbox: asks | !published.column
CREATE TABLE from_one_outbox (id serial PRIMARY KEY, payload json, status int NOT NULL);

-- published: pending: ["1"] | done: "2" | subject: outbox.{column:destination...} | !asks
CREATE TABLE published (id uuid PRIMARY KEY, version varchar, destination varchar NOT NULL, body jsonb NOT NULL, added timestamptz NOT NULL,
  expires_at timestamptz NOT NULL, retry int NOT NULL, status int NOT NULL);

-- outbox_record: event_type: record_type | aggregate_id: record_key | aggregate_type: {value
CREATE TABLE outbox_record (id varchar PRIMARY KEY, record_key varchar NOT NULL, record_type varchar NOT NULL, payload text NOT NULL,
  created_at timestamptz NOT NULL, completed_at timestamptz);

-- draft_outbox: pending: [ready] | done: sent | !asks
CREATE TABLE draft_outbox (id serial PRIMARY KEY, payload json, status text NOT NULL DEFAULT 'draft' CHECK (status IN ('draft', 'ready', 'sent')));

-- again_outbox: pending: [pending, failed] | status is dead
CREATE TABLE again_outbox (id serial PRIMARY KEY, payload json, status varchar(9) NOT NULL DEFAULT 'pending' CHECK (status IN ('pending', 'failed', 'dead', 'sent')));
CREATE INDEX ON again_outbox (id) WHERE status IN ('pending', 'failed');

-- limited_outbox: only: {dead_at: null, tries: [0, 1, 2]} | !locked_by
CREATE TABLE limited_outbox (id serial PRIMARY KEY, payload json, sent_at timestamptz, dead_at timestamptz, tries int, locked_by text);
CREATE INDEX ON limited_outbox (id) WHERE sent_at IS NULL AND tries <= 2 AND locked_by IS NULL;

-- tombstone_outbox: asks | deleted is set
CREATE TABLE tombstone_outbox (id serial PRIMARY KEY, payload json, sent_at timestamptz, deleted boolean NOT NULL);

-- twice_outbox: rows asks | rows {column: processed_at}
CREATE TABLE twice_outbox (id serial PRIMARY KEY, payload json, processed_at timestamptz, sent_at timestamptz);

-- backoff_outbox: rows due: next_attempt_at
CREATE TABLE backoff_outbox (id serial PRIMARY KEY, payload json, attempts int NOT NULL DEFAULT 0, next_attempt_at timestamptz, sent_at timestamptz);

-- unusual_outbox: rows published.pending: [PENDING] | rows published.done: SENT
CREATE TABLE unusual_outbox (id serial PRIMARY KEY, payload json, stage text NOT NULL);

-- foreign_outbox: rows asks | rows {column: situacao, pending: [PENDENTE], done: ENVIADO}
CREATE TABLE foreign_outbox (id serial PRIMARY KEY, payload json, situacao text NOT NULL);

-- kafka_outbox: asks | {column: kafka_offset}
CREATE TABLE kafka_outbox (id serial PRIMARY KEY, payload json, kafka_offset bigint);
CREATE INDEX ON kafka_outbox (id) WHERE kafka_offset IS NULL;

-- business_outbox: published.column: published_at | !asks
CREATE TABLE business_outbox (id serial PRIMARY KEY, payload json, status text NOT NULL, published_at timestamptz);
CREATE INDEX ON business_outbox (id) WHERE published_at IS NULL;

-- inverse_outbox: only: {dead_lettered: ["false"]}
CREATE TABLE inverse_outbox (id serial PRIMARY KEY, payload json, published_at timestamptz, dead_lettered boolean NOT NULL DEFAULT false);
CREATE INDEX ON inverse_outbox (id) WHERE published_at IS NULL AND dead_lettered;

-- reaper_outbox: rows Which value of status means
CREATE TABLE reaper_outbox (id serial PRIMARY KEY, payload json, status smallint NOT NULL);
CREATE INDEX ON reaper_outbox (id) WHERE status = 2;

-- logged_outbox: not polled: its relay appears to keep its position in public.handed_over
CREATE TABLE logged_outbox (id serial PRIMARY KEY, payload json);
CREATE TABLE handed_over (row_id int REFERENCES logged_outbox ON DELETE CASCADE);

-- ready_outbox: published.pending: [READY]
CREATE TABLE ready_outbox (id serial PRIMARY KEY, payload json, status text NOT NULL DEFAULT 'NEW' CHECK (status IN ('NEW', 'READY', 'SENT')));
CREATE INDEX ON ready_outbox (id) WHERE status = 'READY';

-- spent_outbox: rows used up its attempts | !never published
CREATE TABLE spent_outbox (id serial PRIMARY KEY, payload json, sent_at timestamptz, attempts int, max_attempts int);

-- Rows
INSERT INTO unusual_outbox (stage) VALUES ('SENT'), ('PENDING');
INSERT INTO foreign_outbox (situacao) VALUES ('ENVIADO'), ('PENDENTE');
INSERT INTO business_outbox (status, published_at) VALUES ('CREATED', now()), ('COMPLETED', now()), ('CREATED', NULL), ('COMPLETED', NULL);
INSERT INTO reaper_outbox (status) VALUES (0), (1), (2);
INSERT INTO spent_outbox (attempts, max_attempts) VALUES (4, 10), (2, 2);
INSERT INTO twice_outbox (processed_at) VALUES (now());
INSERT INTO backoff_outbox (next_attempt_at) VALUES (now() + interval '7 days');
INSERT INTO from_one_outbox (status) VALUES (2), (2);
INSERT INTO zero_outbox (sent_at) VALUES (0), (1768471201000);
INSERT INTO shop_outboxmessage SELECT gen_random_uuid(), 'shop', 'order.paid', '{}', s, now(), now() FROM unnest('{NEW,DELIVERED}'::text[]) s;
INSERT INTO ecto_outbox (type, data, inserted_at) VALUES ('paid', '\x837400000000', now());
INSERT INTO to_kafka (topic, value, headers) VALUES ('order.paid', '{}', '{"type":"OrderPaid"}');
INSERT INTO epoch_outbox (created_at) VALUES (1768471201);
