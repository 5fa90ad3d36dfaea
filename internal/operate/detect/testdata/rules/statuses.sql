-- Which column is a status (status.go), and what its values mean (meaning.go, null.go). rules_test.go explains the format.

-- A column with an unusual name is a status if its default is named like a pending value, even beside a time.
CREATE TABLE unusual_name_outbox (LIKE event INCLUDING ALL,
  stage text NOT NULL DEFAULT 'pending' CHECK (stage IN ('pending', 'sent')), sent_at timestamptz);
--> published: {column: stage, pending: [pending], done: sent, at: sent_at}

-- If the table has no other mark, the column's rows can show it.
CREATE TABLE unusual_name_with_rows_outbox (LIKE event INCLUDING ALL, stage text NOT NULL);
INSERT INTO unusual_name_with_rows_outbox (stage) VALUES ('PENDING'), ('SENT');
--> published: {column: stage, pending: [PENDING], done: SENT}

-- Beside another mark, they cannot.
CREATE TABLE unusual_name_and_time_outbox (LIKE event INCLUDING ALL, stage text NOT NULL, sent_at timestamptz);
INSERT INTO unusual_name_and_time_outbox (stage) VALUES ('PENDING'), ('SENT');
--> published: {column: sent_at}

-- If the table has no other mark, an index of the column's default shows it too.
CREATE TABLE unusual_name_with_index_outbox (LIKE event INCLUDING ALL,
  stage text NOT NULL DEFAULT 'offen' CHECK (stage IN ('offen', 'fertig')));
CREATE INDEX ON unusual_name_with_index_outbox (id) WHERE stage = 'offen';
--> only polling asks: What becomes of a row after it is published? …
-->   {column: stage, pending: [offen], done: fertig}
-->   {column: stage, pending: [offen]}, and delete

---- Pending values

-- The default is pending, and so are values that are named like it or like a retry.
CREATE TABLE default_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL DEFAULT 'offen' CHECK (status IN ('offen', 'new', 'retry', 'failed', 'sent')));
--> published: {column: status, pending: [offen, new, retry], done: sent}
--> note: Polling and the first start leave out rows whose status is failed. …

-- A default that is named like the end is not pending.
CREATE TABLE default_sent_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL DEFAULT 'sent' CHECK (status IN ('pending', 'sent')));
--> published: {column: status, pending: [pending], done: sent}

-- Nor is a default that is named like a draft.
CREATE TABLE draft_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL DEFAULT 'draft' CHECK (status IN ('draft', 'ready', 'sent')));
--> published: {column: status, pending: [ready], done: sent}
--> waits: rows whose status is still draft
--> note: Polling and the first start leave out rows whose status is draft. …

-- Nor is a default if the old relay's index selects only a later state.
CREATE TABLE later_state_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL DEFAULT 'NEW' CHECK (status IN ('NEW', 'READY', 'SENT')));
CREATE INDEX ON later_state_outbox (id) WHERE status = 'READY';
--> published: {column: status, pending: [READY], done: SENT}
--> waits: rows whose status is still NEW
--> note: Polling and the first start leave out rows whose status is NEW. …

-- A queued row is pending if no other is.
CREATE TABLE queued_outbox (LIKE event INCLUDING ALL, status text NOT NULL CHECK (status IN ('queued', 'sent')));
--> published: {column: status, pending: [queued], done: sent}

-- Beside a pending value, queued and scheduled are not.
CREATE TABLE pending_and_queued_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL CHECK (status IN ('pending', 'queued', 'scheduled', 'sent')));
--> published: {column: status, pending: [pending], done: sent}
--> note: Polling and the first start leave out rows whose status is queued, scheduled. …

-- But a scheduled row is pending if a column holds it until its time.
CREATE TABLE scheduled_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL CHECK (status IN ('pending', 'scheduled', 'sent')), available_at timestamptz);
--> published: {column: status, pending: [pending, scheduled], done: sent}
--> due: available_at
--> waits: rows that are due later (available_at)

-- The old relay's index adds the values that it tries again, but none of abandoned rows.
CREATE TABLE retried_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL DEFAULT 'pending' CHECK (status IN ('pending', 'failed', 'dead', 'sent')));
CREATE INDEX ON retried_outbox (id) WHERE status IN ('pending', 'failed', 'dead');
--> published: {column: status, pending: [pending, failed], done: sent}
--> note: Polling and the first start leave out rows whose status is dead. …

-- An index that also has published rows is not the relay's, and neither is one that only excludes a value.
CREATE TABLE other_indexes_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL DEFAULT 'pending' CHECK (status IN ('pending', 'failed', 'sent')));
CREATE INDEX ON other_indexes_outbox (id) WHERE status IN ('pending', 'failed', 'sent');
CREATE INDEX ON other_indexes_outbox (id) WHERE status NOT IN ('pending', 'failed');
--> published: {column: status, pending: [pending], done: sent}
--> note: Polling and the first start leave out rows whose status is failed. …

-- Of unknown words without a default, those in the only index are pending.
CREATE TABLE indexed_word_outbox (LIKE event INCLUDING ALL, status text NOT NULL CHECK (status IN ('offen', 'sent')));
CREATE INDEX ON indexed_word_outbox (id) WHERE status = 'offen';
--> published: {column: status, pending: [offen], done: sent}

-- Without a default or an index, 0 is pending.
CREATE TABLE from_zero_outbox (LIKE event INCLUDING ALL, status int NOT NULL, sent_at timestamptz);
INSERT INTO from_zero_outbox (status, sent_at) VALUES (0, NULL), (1, now());
--> published: {column: status, pending: ["0"], done: "1", at: sent_at}
--> note: status has no default. 0 was taken for pending, …

-- So is 1, if a constraint shows that there is no 0.
CREATE TABLE from_one_outbox (LIKE event INCLUDING ALL,
  status int NOT NULL CHECK (status IN (1, 2)), sent_at timestamptz);
INSERT INTO from_one_outbox (status, sent_at) VALUES (2, now());
--> published: {column: status, pending: ["1"], done: "2", at: sent_at}
--> note: status has no default. 1 was taken for pending, …

-- Else the only value is pending whose rows show neither a time of publication nor an error.
CREATE TABLE untried_outbox (LIKE event INCLUDING ALL, status text NOT NULL, sent_at timestamptz, last_error text);
INSERT INTO untried_outbox (status, sent_at, last_error)
  VALUES ('offen', NULL, NULL), ('kaputt', NULL, 'timeout'), ('fertig', now(), NULL);
--> asks: Which values of status mean that a row waits to be published? There are rows with kaputt, …
-->   {column: status, pending: [offen, kaputt], done: fertig, at: sent_at}
-->   {column: status, pending: [offen], done: fertig, at: sent_at}

---- NULL

-- NULL is pending if every index selects it. A value that is named pending then is not.
CREATE TABLE indexed_null_outbox (LIKE event INCLUDING ALL, status text CHECK (status IN ('pending', 'sent')));
CREATE INDEX ON indexed_null_outbox (id) WHERE status IS NULL;
--> published: {column: status, pending: [null], done: sent}
--> note: Polling and the first start leave out rows whose status is pending. …

-- If new rows could have NULL and no row has it, it does no harm to include it.
CREATE TABLE unused_null_outbox (LIKE event INCLUDING ALL, status text CHECK (status IN ('pending', 'sent')));
--> published: {column: status, pending: [pending, null], done: sent}

-- If all rows with NULL were sent, they are older than the column.
CREATE TABLE old_null_outbox (LIKE event INCLUDING ALL,
  status text CHECK (status IN ('pending', 'sent')), sent_at timestamptz);
INSERT INTO old_null_outbox (status, sent_at) VALUES (NULL, now()), ('sent', now());
--> published: {column: status, pending: [pending], done: sent, at: sent_at}
--> note: Polling and the first start leave out rows whose status is NULL. …

---- The value of published rows

-- Of several known names, the one that speaks most of publishing.
CREATE TABLE two_ends_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL CHECK (status IN ('pending', 'delivered', 'sent')));
--> published: {column: status, pending: [pending], done: sent}

-- But one that rows have comes first.
CREATE TABLE used_end_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL CHECK (status IN ('pending', 'delivered', 'sent')));
INSERT INTO used_end_outbox (status) VALUES ('delivered');
--> published: {column: status, pending: [pending], done: delivered}

-- Without a known name, the only value whose rows all have a time of sending.
CREATE TABLE timed_outbox (LIKE event INCLUDING ALL, status int NOT NULL DEFAULT 0, sent_at timestamptz);
INSERT INTO timed_outbox (status, sent_at) VALUES (2, now());
--> published: {column: status, pending: ["0"], done: "2", at: sent_at}

-- A time that a failed attempt may set too counts if the table has a column for errors.
CREATE TABLE timed_with_errors_outbox (LIKE event INCLUDING ALL,
  status int NOT NULL DEFAULT 0, processed_at timestamptz, last_error text);
INSERT INTO timed_with_errors_outbox (status, processed_at) VALUES (2, now());
--> published: {column: status, pending: ["0"], done: "2", at: processed_at}

-- It also counts if another value shows that failures do not set it.
CREATE TABLE timed_with_failure_outbox (LIKE event INCLUDING ALL,
  status int NOT NULL DEFAULT 0, processed_at timestamptz);
INSERT INTO timed_with_failure_outbox (status, processed_at) VALUES (2, now()), (9, NULL);
--> asks: Which values of status mean that a row waits to be published? There are rows with 9, …
-->   {column: status, pending: ["0", "9"], done: "2", at: processed_at}
-->   {column: status, pending: ["0"], done: "2", at: processed_at}
