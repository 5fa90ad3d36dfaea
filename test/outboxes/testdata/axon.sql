-- Axon's event store. Names and types only; the rows are made up. Hibernate assigns global_index from blocks of a sequence.

CREATE TABLE domain_event_entry (
  global_index bigint PRIMARY KEY, event_identifier varchar NOT NULL UNIQUE, meta_data bytea, payload bytea NOT NULL, payload_type varchar NOT NULL,
  time_stamp varchar NOT NULL, aggregate_identifier varchar NOT NULL, sequence_number bigint NOT NULL, type varchar
);

-- Rows
INSERT INTO domain_event_entry VALUES
  (1, 'c1f0a6de-5b0e-4c57-9d11-000000000001', NULL, '{"total":4999}', 'OrderPlaced', '2026-01-15T10:00:01Z', '4711', 0, 'order'),
  (2, '7a2b9c40-1e6f-4a83-8b22-000000000002', NULL, '{"total":4999}', 'OrderPaid', '2026-01-15T10:00:02Z', '4711', 1, 'order'),
  (3, '3e5d7f18-9c2a-4d6b-a733-000000000003', NULL, '{"total":4999}', 'OrderPlaced', '2026-01-15T10:00:03Z', '4712', 0, 'order');
