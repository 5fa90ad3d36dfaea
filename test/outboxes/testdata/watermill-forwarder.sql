-- Watermill's forwarder: ThreeDotsLabs/watermill, components/forwarder/envelope.go, in the table of watermill.sql. Names and types only;
-- the rows are made up.
-- A user expects:
--   subject:      destination_topic in payload
--   headers:      metadata in payload
--   body:         payload in payload, decoded from base64

CREATE TABLE watermill_forwarder_topic (
  "offset" bigserial,
  uuid varchar(36) NOT NULL,
  created_at timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP,
  payload json,
  metadata json,
  transaction_id xid8 NOT NULL,
  PRIMARY KEY (transaction_id, "offset")
);

-- Rows
INSERT INTO watermill_forwarder_topic (uuid, payload, metadata, transaction_id) VALUES
  ('e1', '{"destination_topic":"shop.orders","uuid":"m1","payload":"eyJvcmRlcklkIjo0NzExfQ==","metadata":{"name":"OrderPlaced"}}', '{}', pg_current_xact_id()),
  ('e2', '{"destination_topic":"shop.stock","uuid":"m2","payload":"COgkEIcn","metadata":null}', '{}', pg_current_xact_id());
