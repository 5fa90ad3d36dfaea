-- Which pending rows are left out (leftout.go, relayindex.go, attempts.go). rules_test.go explains the format.

-- A time or a flag shows that the old relay has given a row up.
CREATE TABLE given_up_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, dead_at timestamptz, discarded boolean);
--> published: {column: sent_at}
--> only: {dead_at: null, discarded: ["false", null]}
--> note: Only rows whose dead_at is NULL are published, …
--> note: Only rows whose discarded is false, NULL are published, …

-- Some such names may as well describe the event's entity.
CREATE TABLE tombstone_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, deleted boolean NOT NULL);
--> published: {column: sent_at}
--> asks: Is a pending row to be published if deleted is set …
-->   {deleted: ["false"]}
-->   {}

-- A failure may be final.
CREATE TABLE failure_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, failed_at timestamptz);
--> published: {column: sent_at}
--> asks: Is a pending row to be published if failed_at is set …
-->   {failed_at: null}
-->   {}

-- It is not if a row was sent after it.
CREATE TABLE sent_after_failure_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, failed_at timestamptz);
INSERT INTO sent_after_failure_outbox (sent_at, failed_at) VALUES (now(), now());
--> published: {column: sent_at}

-- Nor if the old relay's index has such rows.
CREATE TABLE indexed_failure_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, failed_at timestamptz);
CREATE INDEX ON indexed_failure_outbox (id) WHERE sent_at IS NULL;
--> published: {column: sent_at}

-- Nor if a status would show it.
CREATE TABLE status_and_failure_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL CHECK (status IN ('pending', 'sent')), failed_at timestamptz);
--> published: {column: status, pending: [pending], done: sent}

-- A status beside a flag shows failures.
CREATE TABLE flag_and_status_outbox (LIKE event INCLUDING ALL,
  sent boolean NOT NULL, status text NOT NULL DEFAULT 'new');
INSERT INTO flag_and_status_outbox (sent, status) VALUES (false, 'failed');
--> published: {column: sent}
--> asks: Is a pending row to be published if status shows a failure (1 row has that)? …
-->   {status: [new]}
-->   {}

---- The old relay's index

-- Its conditions on attempts, and that a time is not set, are taken over.
CREATE TABLE conditions_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, tries int, paused_at timestamptz);
CREATE INDEX ON conditions_outbox (id) WHERE sent_at IS NULL AND tries < 3 AND paused_at IS NULL;
--> published: {column: sent_at}
--> only: {paused_at: null, tries: [0, 1, 2]}
--> waits: rows whose paused_at is still set
--> note: Only rows whose tries is 0, 1, 2 are published, because the index of the old relay has that condition.
--> note: Only rows whose paused_at is NULL are published, …

-- Without a mark, only its conditions on failures are.
CREATE TABLE unmarked_outbox (LIKE event INCLUDING ALL, last_error text, blocked_by_hand boolean NOT NULL);
CREATE INDEX ON unmarked_outbox (id) WHERE last_error IS NULL AND NOT blocked_by_hand;
--> only: {last_error: null}
--> its relay deletes
--> note: Only rows whose last_error is NULL are published, …

-- A condition on a value may only serve one query.
CREATE TABLE region_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, region text NOT NULL);
CREATE INDEX ON region_outbox (id) WHERE sent_at IS NULL AND region = 'eu';
--> published: {column: sent_at}
--> asks: Is a pending row to be published if region is not eu, as an index requires …
-->   {region: [eu]}
-->   {}

-- Conditions on a lock, on the message, and those that exclude a value are not taken over.
CREATE TABLE passing_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, locked_by text, region text);
CREATE INDEX ON passing_outbox (id) WHERE sent_at IS NULL AND locked_by IS NULL AND event_type = 'Paid' AND region <> 'eu';
--> published: {column: sent_at}

-- Nor is one that new rows do not meet.
CREATE TABLE not_new_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, urgent boolean NOT NULL DEFAULT false);
CREATE INDEX ON not_new_outbox (id) WHERE sent_at IS NULL AND urgent;
--> published: {column: sent_at}

-- Nor one that a second index of pending rows lacks.
CREATE TABLE two_indexes_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, tries int);
CREATE INDEX ON two_indexes_outbox (id) WHERE sent_at IS NULL AND tries < 3;
CREATE INDEX ON two_indexes_outbox (id) WHERE sent_at IS NULL;
--> published: {column: sent_at}

---- Attempts

-- Without a limit, the old relay may have stopped at the highest count.
CREATE TABLE highest_count_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, attempts int NOT NULL);
INSERT INTO highest_count_outbox (attempts) VALUES (3), (4);
--> published: {column: sent_at}
--> asks: Is a pending row to be published if attempts has reached 4 (1 row has that)? …
-->   {attempts: [0, 1, 2, 3]}
-->   {}

-- A count below 3 is no limit.
CREATE TABLE low_count_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, attempts int NOT NULL);
INSERT INTO low_count_outbox (attempts) VALUES (2);
--> published: {column: sent_at}

-- Nor is any count beside a status, which would show abandoned rows.
CREATE TABLE count_and_status_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL CHECK (status IN ('pending', 'sent')), attempts int NOT NULL);
INSERT INTO count_and_status_outbox (status, attempts) VALUES ('pending', 9);
--> published: {column: status, pending: [pending], done: sent}

-- A column has the limit.
CREATE TABLE limit_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, attempts int NOT NULL, max_attempts int);
INSERT INTO limit_outbox (attempts, max_attempts) VALUES (1, 2), (2, 2);
--> published: {column: sent_at}
--> asks: Is a pending row to be published if attempts has reached 2 (1 row has that)? …
-->   {attempts: [0, 1]}
-->   {}

-- If the limits differ, no filter can leave the rows out.
CREATE TABLE several_limits_outbox (LIKE event INCLUDING ALL,
  sent_at timestamptz, attempts int NOT NULL, max_attempts int);
INSERT INTO several_limits_outbox (attempts, max_attempts) VALUES (4, 10), (2, 2);
--> published: {column: sent_at}
--> asks: Is a pending row to be published if it has used up its attempts, by attempts (1 row has that; …
-->   {}

-- Nor can it if the attempts are counted down.
CREATE TABLE countdown_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, attempts_left int NOT NULL);
INSERT INTO countdown_outbox (attempts_left) VALUES (0), (5);
--> published: {column: sent_at}
--> asks: Is a pending row to be published if it has used up its attempts, by attempts_left (1 row has that; …
-->   {}
