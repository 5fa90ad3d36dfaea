-- django-outbox-pattern. Names and types only; the rows are made up.

CREATE TABLE published (
  id uuid PRIMARY KEY, version varchar, destination varchar NOT NULL, body jsonb NOT NULL, added timestamptz NOT NULL,
  expires_at timestamptz NOT NULL, retry int NOT NULL, status int NOT NULL
);

-- Rows
INSERT INTO published VALUES
  ('c1f0a6de-5b0e-4c57-9d11-000000000001', 'v1', 'orders', '{"orderId": 4711}', '2026-01-15 10:00:01+00', '2026-02-01', 0, 1),
  ('7a2b9c40-1e6f-4a83-8b22-000000000002', 'v1', 'orders', '{"orderId": 4711}', '2026-01-15 10:00:02+00', '2026-02-01', 0, 1),
  ('3e5d7f18-9c2a-4d6b-a733-000000000003', 'v1', 'orders', '{"orderId": 4712}', '2026-01-15 10:00:03+00', '2026-02-01', 0, 1);
