-- Which column marks a published row (mark.go). rules_test.go explains the format.

-- A time that is named like a mark, and that a new row lacks.
CREATE TABLE time_outbox (LIKE event INCLUDING ALL, processed_at timestamptz);
--> published: {column: processed_at}

-- Of several times, one that speaks of publishing comes first.
CREATE TABLE three_times_outbox (LIKE event INCLUDING ALL,
  processed_at timestamptz, sent_at timestamptz, published_at timestamptz);
--> published: {column: published_at}

-- Next comes one that speaks of sending.
CREATE TABLE two_times_outbox (LIKE event INCLUDING ALL, processed_at timestamptz, sent_at timestamptz);
--> published: {column: sent_at}

-- A partial index outranks these names.
CREATE TABLE indexed_time_outbox (LIKE event INCLUDING ALL, published_at timestamptz, processed_at timestamptz);
CREATE INDEX ON indexed_time_outbox (id) WHERE processed_at IS NULL;
--> published: {column: processed_at}

-- A partial index also shows a mark with an unknown name, but not one that is named like a lock.
CREATE TABLE unknown_time_outbox (LIKE event INCLUDING ALL, locked_at timestamptz, shipped_at timestamptz);
CREATE INDEX ON unknown_time_outbox (id) WHERE locked_at IS NULL AND shipped_at IS NULL;
--> published: {column: shipped_at}

-- A bigint can hold the time.
CREATE TABLE epoch_outbox (LIKE event INCLUDING ALL, sent_at bigint);
INSERT INTO epoch_outbox (sent_at) VALUES (1768471201000), (NULL);
--> published: {column: sent_at}

-- If it counts seconds, polling would write a wrong time.
CREATE TABLE seconds_outbox (LIKE event INCLUDING ALL, sent_at bigint);
INSERT INTO seconds_outbox (sent_at) VALUES (1768471201);
--> published: {column: sent_at}
--> not polled: polling would write epoch milliseconds to sent_at, but the table uses another unit

-- A boolean that is named like a mark.
CREATE TABLE flag_outbox (LIKE event INCLUDING ALL, sent boolean NOT NULL DEFAULT false);
--> published: {column: sent}

-- A flag outranks a time, and polling sets both.
CREATE TABLE flag_and_time_outbox (LIKE event INCLUDING ALL,
  sent boolean NOT NULL DEFAULT false, published_at timestamptz);
--> published: {column: sent, at: published_at}

-- A boolean that is named the other way round.
CREATE TABLE inverse_flag_outbox (LIKE event INCLUDING ALL, is_pending boolean NOT NULL DEFAULT true);
--> published: {column: is_pending, pending: ["true"], done: "false"}

-- A small number that is used as a boolean.
CREATE TABLE bit_outbox (LIKE event INCLUDING ALL, sent smallint NOT NULL DEFAULT 0);
INSERT INTO bit_outbox (sent) VALUES (0), (1);
--> published: {column: sent, pending: ["0"], done: "1"}

-- With a third value, that number is a status.
CREATE TABLE three_values_outbox (LIKE event INCLUDING ALL, sent smallint NOT NULL DEFAULT 0);
INSERT INTO three_values_outbox (sent) VALUES (0), (2);
--> only polling asks: What becomes of a row after it is published? …
-->   {column: sent, pending: ["0"], done: "2"}
-->   {column: sent, pending: ["0"], done: "1"}
-->   {column: sent, pending: ["0"]}, and delete

-- A letter that is used as a boolean.
CREATE TABLE letter_outbox (LIKE event INCLUDING ALL, sent char(1) NOT NULL DEFAULT 'N');
--> published: {column: sent, pending: ["N"], done: "Y"}

-- A status that is understood outranks a flag and a time.
CREATE TABLE status_and_flag_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL CHECK (status IN ('pending', 'sent')), sent boolean, sent_at timestamptz);
--> published: {column: status, pending: [pending], done: sent, at: sent_at}

-- One that is not understood leaves the mark to a flag.
CREATE TABLE vague_status_and_flag_outbox (LIKE event INCLUDING ALL,
  status int NOT NULL, sent boolean NOT NULL DEFAULT false);
--> published: {column: sent}

-- If only the time is indexed, a status without a default or a published row is taken for that of an order or the like.
CREATE TABLE business_status_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL CHECK (status IN ('created', 'completed')), published_at timestamptz);
CREATE INDEX ON business_status_outbox (id) WHERE published_at IS NULL;
--> published: {column: published_at}

-- So is one with a default, if the rows contradict it.
CREATE TABLE contradicted_status_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL DEFAULT 'created', published_at timestamptz);
CREATE INDEX ON contradicted_status_outbox (id) WHERE published_at IS NULL;
INSERT INTO contradicted_status_outbox (status, published_at) VALUES ('created', now()), ('completed', NULL);
--> published: {column: published_at}

-- A status that allows no value for published rows leaves the mark to a time.
CREATE TABLE no_done_but_time_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL CHECK (status IN ('pending', 'failed')), sent_at timestamptz);
--> published: {column: sent_at}
--> only: {status: [pending]}
--> note: Only rows whose status is pending are published, because its other values show failures or work in progress.

-- Without such a time, its relay deletes the rows.
CREATE TABLE no_done_outbox (LIKE event INCLUDING ALL, status text NOT NULL CHECK (status IN ('pending', 'failed')));
--> published: {column: status, pending: [pending]}
--> its relay deletes
--> note: Polling and the first start leave out rows whose status is failed. …

-- A flag with an unknown name does not outrank a named time in the same index.
CREATE TABLE paused_outbox (LIKE event INCLUDING ALL, paused boolean NOT NULL DEFAULT false, sent_at timestamptz);
CREATE INDEX ON paused_outbox (id) WHERE sent_at IS NULL AND NOT paused;
--> published: {column: sent_at}
--> only: {paused: ["false"]}
--> waits: rows whose paused is still set
--> note: Only rows whose paused is false are published, because the index of the old relay has that condition.
