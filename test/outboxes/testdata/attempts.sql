-- A made-up outbox. Its relay sets processed_at at every attempt, and abandons a row with status 1 or with dead_at.
-- Rows 3 and 4 are to be published, and row 7 in a week. No row has status 1, because init would ask about it.

CREATE TABLE outbox (
  id int PRIMARY KEY,
  event_type text NOT NULL DEFAULT 'Paid',
  payload jsonb NOT NULL DEFAULT '{}',
  shard int,
  status int NOT NULL DEFAULT 0,
  last_error text,
  processed_at timestamptz,
  dead_at timestamptz,
  send_after timestamptz
);

-- Rows
INSERT INTO outbox (id, status, last_error, processed_at, dead_at, send_after) VALUES
  (1, 2, NULL, now(), NULL, NULL),
  (2, 2, NULL, now(), NULL, NULL),
  (3, 0, NULL, NULL, NULL, NULL),
  (4, 0, 'timeout', now(), NULL, NULL),
  (6, 0, 'refused', now(), now(), NULL),
  (7, 0, NULL, NULL, NULL, now() + interval '7 days');
