-- The integration event log of .NET's eShop. Names and types only; the rows are made up.

CREATE TABLE "IntegrationEventLog" (
  "EventId" uuid PRIMARY KEY, "EventTypeName" text NOT NULL, "State" int NOT NULL, "TimesSent" int NOT NULL,
  "CreationTime" timestamptz NOT NULL, "Content" text NOT NULL
);

-- Rows
INSERT INTO "IntegrationEventLog" VALUES
  ('c1f0a6de-5b0e-4c57-9d11-000000000001', 'OrderPlaced', 0, 0, '2026-01-15 10:00:01+00', '{"orderId":4711}'),
  ('7a2b9c40-1e6f-4a83-8b22-000000000002', 'OrderPaid', 0, 0, '2026-01-15 10:00:02+00', '{"orderId":4711}'),
  ('3e5d7f18-9c2a-4d6b-a733-000000000003', 'OrderPlaced', 0, 0, '2026-01-15 10:00:03+00', '{"orderId":4712}');
