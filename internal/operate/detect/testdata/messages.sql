-- Outboxes whose message needs more than their columns' names. A line "-- TABLE: A | B" lists parts of what is found for a table.
-- "!" marks a part that must be absent, "rows" a part that only the rows show, and "empty" one that only the empty table has.

-- action_outbox: subject: outbox.{aggregate_type...}.{event_type...} | aggregate_type: entity_type | !Run init again
CREATE TABLE action_outbox (id serial PRIMARY KEY, entity_type text NOT NULL, action text NOT NULL, payload jsonb, published_at timestamptz);

-- aggregate_event_entry: columns.id: identifier | event_type: type | aggregate_identifier | version: aggregate_sequence_number | it is an event store
CREATE TABLE aggregate_event_entry (global_index bigint PRIMARY KEY, aggregate_type text, aggregate_identifier text, aggregate_sequence_number bigint,
  type text NOT NULL, version text NOT NULL, timestamp text NOT NULL, payload bytea, metadata bytea, identifier text NOT NULL);

-- mt_events: Marten keeps their data in bdata | columns.payload: data
CREATE TABLE mt_events (seq_id bigint PRIMARY KEY, id uuid NOT NULL, stream_id uuid, data jsonb, bdata bytea, type text, tenant_id text, mt_dotnet_type text);

-- published: payload: {column: Content, path: Value, decode: none}
CREATE TABLE published ("Id" bigint PRIMARY KEY, "Name" text NOT NULL, "Content" text, "Added" timestamp NOT NULL, "StatusName" text NOT NULL);

-- op_outbox: subject: outbox.{aggregate_type...}.{event_type...} | aggregate_type: table_name | event_type: op
CREATE TABLE op_outbox (id serial PRIMARY KEY, table_name text NOT NULL, op text NOT NULL, payload jsonb);

-- verb_outbox: !subject
CREATE TABLE verb_outbox (id serial PRIMARY KEY, "aggregateType" text NOT NULL, "aggregateId" text NOT NULL, "eventType" text NOT NULL, payload jsonb);

-- null_topic_outbox: subject: outbox.{topic:topic...} | !Run init again
CREATE TABLE null_topic_outbox (id serial PRIMARY KEY, topic text, event_type text NOT NULL, payload jsonb);

-- blank_topic_outbox: subject: outbox.{topic:topic...}
CREATE TABLE blank_topic_outbox (id serial PRIMARY KEY, topic text NOT NULL DEFAULT '', event_type text NOT NULL, payload jsonb);

-- null_type_outbox: subject: outbox.{event_type...} | default: event
CREATE TABLE null_type_outbox (id serial PRIMARY KEY, event_type text, payload jsonb);

-- flat_outbox: rows event_type: {column: payload, path: topic | rows subject: outbox.{event_type...} | !columns.payload | empty run init again when it has a row
CREATE TABLE flat_outbox (id serial PRIMARY KEY, payload jsonb);

-- header_topic_outbox: rows event_type: {column: metadata, path: topic | rows subject: outbox.{event_type...}
CREATE TABLE header_topic_outbox (id serial PRIMARY KEY, payload bytea, metadata jsonb);

-- wrapped_outbox: rows payload: {column: message, path: body} | rows headers: {column: message, path: headers} | rows aggregate_id: {column: message, path: key | rows subject: outbox.{event_type...} | rows id: {column: message, path: id} | rows is published as the body | empty run init again
CREATE TABLE wrapped_outbox (id serial PRIMARY KEY, message jsonb);

-- encoded_outbox: rows payload: {column: data, path: Body, decode: base64} | empty application/json
CREATE TABLE encoded_outbox (id serial PRIMARY KEY, data text);

-- typed_outbox: rows payload: {column: payload, path: data} | rows aggregate_type: {column: payload, path: routing_key | rows subject: outbox.{aggregate_type...} | !Run init again
CREATE TABLE typed_outbox (id serial PRIMARY KEY, event_type text NOT NULL, payload jsonb);

-- mail_outbox: !columns.payload | subject: outbox.{aggregate_type}
CREATE TABLE mail_outbox (id serial PRIMARY KEY, payload jsonb);

-- post_outbox: !is published as the body | subject: outbox.{column:event_type...} | rows published whole
CREATE TABLE post_outbox (id serial PRIMARY KEY, event_type text NOT NULL, payload jsonb);

-- ticket_outbox: !is published as the body | rows published whole
CREATE TABLE ticket_outbox (id serial PRIMARY KEY, payload jsonb);

-- cloud_outbox: !columns.payload | rows event_type: {column: payload, path: type
CREATE TABLE cloud_outbox (id serial PRIMARY KEY, payload jsonb);

-- mixed_outbox: !is published as the body | rows published whole
CREATE TABLE mixed_outbox (id serial PRIMARY KEY, payload jsonb);

-- avro_outbox: schema_version: schema_version | Content-Encoding: content_encoding | payloadFormat: payloadFormat | schema_id: schema_id | serializer: serializer | !lock_version
CREATE TABLE avro_outbox (id serial PRIMARY KEY, type text NOT NULL, payload bytea, schema_version int, content_encoding text, "payloadFormat" text,
  schema_id uuid, serializer text, lock_version int);

-- watermill_forwarder_topic: payload: {column: payload, path: payload, decode: base64} | headers: {column: payload, path: metadata} | Watermill's forwarder | !Run init again
CREATE TABLE watermill_forwarder_topic ("offset" bigserial, uuid varchar(36) NOT NULL, payload json, metadata json);

-- watermill_events: rows decode: base64 | rows path: destination_topic | empty run init again
CREATE TABLE watermill_events (LIKE watermill_forwarder_topic INCLUDING ALL);

-- watermill_freight_forwarders: empty decode: base64
CREATE TABLE watermill_freight_forwarders (LIKE watermill_forwarder_topic INCLUDING ALL);

-- pairs_outbox: rows headers must be a JSON object
CREATE TABLE pairs_outbox (id bigserial PRIMARY KEY, topic text NOT NULL, payload jsonb, headers jsonb, sent_at timestamptz);
-- relayed_outbox: rows Tenant | rows invalid name: Nats-Msg-Id, a b.
CREATE TABLE relayed_outbox (LIKE pairs_outbox INCLUDING ALL);
-- wrapped_relay_outbox: rows headers.Tenant | rows ce-id: { | rows invalid name: Nats-Msg-Id.
CREATE TABLE wrapped_relay_outbox (id bigserial PRIMARY KEY, payload jsonb, sent_at timestamptz);

-- Rows
INSERT INTO verb_outbox VALUES (1, 'User', '7', 'CREATED', '{}');
INSERT INTO null_topic_outbox VALUES (1, 'orders', 'OrderPaid', '{}');
INSERT INTO flat_outbox VALUES (1, '{"topic": "shop.orders", "orderId": 1}');
INSERT INTO header_topic_outbox VALUES (1, '{}', '{"topic": "shop.orders"}');
INSERT INTO wrapped_outbox VALUES (1, '{"topic": "shop.orders", "headers": null, "body": {"n": 1}, "key": "7", "id": "a"}'),
  (2, '{"topic": "shop.users", "headers": {"a": "b"}, "body": [2]}');
INSERT INTO encoded_outbox VALUES (1, '{"Topic": "orders", "Body": "eyJhIjoxfQ=="}');
INSERT INTO typed_outbox VALUES (1, 'OrderPaid', '{"routing_key": "shop.orders", "data": {}}');
INSERT INTO mail_outbox VALUES (1, '{"subject": "Welcome", "body": "Hello"}');
INSERT INTO post_outbox VALUES (1, 'Posted', '{"id": 7, "topic": "golang", "body": "Hello"}');
INSERT INTO ticket_outbox VALUES (1, '{"ticketId": 7, "topic": "billing", "data": {}}');
INSERT INTO cloud_outbox VALUES (1, '{"specversion": "1.0", "id": "a", "source": "shop", "type": "order.paid", "subject": "order-7", "data": {}}');
INSERT INTO mixed_outbox VALUES (1, '{"topic": "orders", "body": {}}'), (2, '{"orderId": 7}');
INSERT INTO watermill_events (uuid, payload) VALUES ('a', '{"destination_topic": "orders", "uuid": "b", "payload": "CP8/", "metadata": {}}');
INSERT INTO watermill_freight_forwarders (uuid, payload) VALUES ('a', '{"payload": "20 t"}');
INSERT INTO pairs_outbox (topic, payload, headers) VALUES ('a', '{}', '[]'), ('a', '{}', '{}'), ('a', '{}', 'null'), ('a', '{}', '[{"key": "k"}]');
INSERT INTO relayed_outbox (topic, payload, headers) VALUES ('a', '{}', '{"Nats-Msg-Id": "1", "a b": 1}'), ('a', '{}', '{"Tenant": "acme"}');
INSERT INTO wrapped_relay_outbox (payload) VALUES ('{"topic": "a", "payload": {"n": 1}, "headers": {"Nats-Msg-Id": "1", "ce-id": "1", "Tenant": "acme"}}');
