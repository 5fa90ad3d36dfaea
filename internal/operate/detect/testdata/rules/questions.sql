-- What the user is asked about a mark (askstatus.go, askcolumn.go, null.go). rules_test.go explains the format.

-- Nothing shows what a number means.
CREATE TABLE bare_number_outbox (LIKE event INCLUDING ALL, status int NOT NULL);
--> asks: Which value of status means that a row waits to be published? …
-->   {column: status, pending: ["0"], done: "1"}
-->   {column: status, pending: ["0"]}, and delete
-->   {column: status, pending: ["1"], done: "2"}
-->   {column: status, pending: ["1"]}, and delete

-- All rows are published. The usual words are offered in the case that they have.
CREATE TABLE all_sent_outbox (LIKE event INCLUDING ALL, status text NOT NULL);
INSERT INTO all_sent_outbox (status) VALUES ('Sent');
--> asks: Which value of status means that a row waits to be published? …
-->   {column: status, pending: [Pending], done: Sent}
-->   {column: status, pending: [New], done: Sent}

-- If new rows could have NULL, it is offered last.
CREATE TABLE all_sent_or_null_outbox (LIKE event INCLUDING ALL, status text);
INSERT INTO all_sent_or_null_outbox (status) VALUES ('SENT');
--> asks: Which value of status means that a row waits to be published? …
-->   {column: status, pending: [PENDING], done: SENT}
-->   {column: status, pending: [NEW], done: SENT}
-->   {column: status, pending: [null], done: SENT}

-- If rows have it, it is offered first.
CREATE TABLE sent_and_null_outbox (LIKE event INCLUDING ALL, status text);
INSERT INTO sent_and_null_outbox (status) VALUES ('sent'), (NULL);
--> asks: Which value of status means that a row waits to be published? …
-->   {column: status, pending: [null], done: sent}
-->   {column: status, pending: [pending], done: sent}
-->   {column: status, pending: [new], done: sent}

-- The only index lacks the first number, so it may be one of failed rows.
CREATE TABLE index_without_zero_outbox (LIKE event INCLUDING ALL, status int NOT NULL CHECK (status IN (0, 1, 2)));
CREATE INDEX ON index_without_zero_outbox (id) WHERE status = 2;
--> asks: Which value of status means that a row waits to be published? …
-->   {column: status, pending: ["0"], done: "1"}
-->   {column: status, pending: ["0"]}, and delete
-->   {column: status, pending: ["1"], done: "0"}
-->   {column: status, pending: ["1"]}, and delete
-->   {column: status, pending: ["2"], done: "0"}
-->   {column: status, pending: ["2"]}, and delete

-- Only the value of published rows is unknown, which a slot does not need.
CREATE TABLE unknown_end_outbox (LIKE event INCLUDING ALL, status text NOT NULL DEFAULT 'pending');
--> only polling asks: What becomes of a row after it is published? …
-->   {column: status, pending: [pending], done: sent}
-->   {column: status, pending: [pending]}, and delete

-- A time that a failed attempt may set too does not show that value.
CREATE TABLE attempt_time_outbox (LIKE event INCLUDING ALL, status int NOT NULL DEFAULT 0, processed_at timestamptz);
INSERT INTO attempt_time_outbox (status, processed_at) VALUES (2, now());
--> only polling asks: What becomes of a row after it is published? …
-->   {column: status, pending: ["0"], done: "2", at: processed_at}
-->   {column: status, pending: ["0"], done: "1", at: processed_at}
-->   {column: processed_at}

-- The status and the time contradict each other, and no index decides.
CREATE TABLE contradiction_outbox (LIKE event INCLUDING ALL, status text NOT NULL, sent_at timestamptz);
INSERT INTO contradiction_outbox (status, sent_at) VALUES ('created', now()), ('completed', NULL);
--> asks: Which column shows that a row is published? status and sent_at contradict each other.
-->   {column: status, pending: [created], done: completed, at: sent_at}
-->   {column: sent_at}

-- The old relay sets the time, and leaves the status as it is.
CREATE TABLE unused_status_outbox (LIKE event INCLUDING ALL,
  status text NOT NULL CHECK (status IN ('pending', 'sent')), sent_at timestamptz);
INSERT INTO unused_status_outbox (status, sent_at) VALUES ('pending', now());
--> asks: Which column shows that a row is published? There are rows with sent_at, but status shows none as published.
-->   {column: status, pending: [pending], done: sent, at: sent_at}
-->   {column: sent_at}

-- Rows with NULL may be new. Then pending may even mean that a row was sent.
CREATE TABLE new_null_outbox (LIKE event INCLUDING ALL, status text);
INSERT INTO new_null_outbox (status) VALUES (NULL), ('pending'), ('processed');
--> asks: Which values of status mean that a row waits to be published? There are rows with NULL, …
-->   {column: status, pending: [null], done: processed}
-->   {column: status, pending: [pending, null], done: processed}
-->   {column: status, pending: [pending], done: processed}

-- With a default, that value is pending in any case.
CREATE TABLE null_beside_default_outbox (LIKE event INCLUDING ALL, status text DEFAULT 'pending');
INSERT INTO null_beside_default_outbox (status) VALUES (NULL), ('sent');
--> asks: Which values of status mean that a row waits to be published? There are rows with NULL, …
-->   {column: status, pending: [pending, null], done: sent}
-->   {column: status, pending: [pending], done: sent}

-- If the value of published rows is unknown too, a slot is still asked about NULL.
CREATE TABLE null_and_unknown_end_outbox (LIKE event INCLUDING ALL, status int DEFAULT 0);
INSERT INTO null_and_unknown_end_outbox (status) VALUES (NULL);
--> asks: Which values of status mean that a row waits to be published? There are rows with NULL, …
-->   {column: status, pending: ["0", null], done: "1"}
-->   {column: status, pending: ["0", null]}, and delete
-->   {column: status, pending: ["0"], done: "1"}
-->   {column: status, pending: ["0"]}, and delete

-- Rows have the second of two times without the first.
CREATE TABLE rival_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, processed_at timestamptz);
INSERT INTO rival_outbox (processed_at) VALUES (now());
--> asks: Which column shows that a row is published? There are rows with processed_at, but without sent_at.
-->   {column: sent_at}
-->   {column: processed_at}

-- If those rows have failed, the second time is that of an attempt.
CREATE TABLE no_rival_outbox (LIKE event INCLUDING ALL, sent_at timestamptz, processed_at timestamptz, last_error text);
INSERT INTO no_rival_outbox (processed_at, last_error) VALUES (now(), 'timeout');
--> published: {column: sent_at}

-- A time or a boolean with an unknown name may be the mark.
CREATE TABLE foreign_names_outbox (LIKE event INCLUDING ALL, gesendet_am timestamptz, enviado boolean);
--> asks: Which column shows that a row is published? tidegate does not understand the columns that could.
-->   {column: gesendet_am}
-->   {column: enviado}
-->   {}, and delete

-- So may a column with few values, of which the rarest is offered as pending.
CREATE TABLE few_values_outbox (LIKE event INCLUDING ALL, situacao text NOT NULL);
INSERT INTO few_values_outbox (situacao) VALUES ('ENVIADO'), ('ENVIADO'), ('PENDENTE');
--> asks: Which column shows that a row is published? …
-->   {column: situacao, pending: [PENDENTE], done: ENVIADO}
-->   {}, and delete

-- If rows have NULL there, that is offered as pending.
CREATE TABLE few_values_and_null_outbox (LIKE event INCLUDING ALL, situacao text);
INSERT INTO few_values_and_null_outbox (situacao) VALUES ('ENVIADO'), ('ERRO'), (NULL);
--> asks: Which column shows that a row is published? …
-->   {column: situacao, pending: [null]}
-->   {}, and delete

-- A column may also be the mark if it has a default, if its name ends like a status, or if it is in a partial index.
CREATE TABLE weak_signs_outbox (LIKE event INCLUDING ALL,
  etapa text NOT NULL DEFAULT 'nova', kafka_status text NOT NULL, kafka_offset bigint);
CREATE INDEX ON weak_signs_outbox (id) WHERE kafka_offset IS NULL;
--> asks: Which column shows that a row is published? …
-->   {column: etapa, pending: [nova]}
-->   {column: kafka_status, pending: [PENDING]}
-->   {column: kafka_offset}
-->   {}, and delete

-- A bigint with the value 0 is no epoch that begins as NULL.
CREATE TABLE zero_epoch_outbox (LIKE event INCLUDING ALL, sent_at bigint);
INSERT INTO zero_epoch_outbox (sent_at) VALUES (0), (1768471201000);
--> asks: Which column shows that a row is published? …
-->   {column: sent_at, pending: ["0", null]}
-->   {}, and delete

-- A time such as send_at may be a mark or a delay.
CREATE TABLE mark_or_delay_outbox (LIKE event INCLUDING ALL, send_at timestamptz);
--> asks: Which column shows that a row is published? tidegate does not understand the columns that could. With each answer, rows are published at once. If send_at …
-->   {column: send_at}
-->   {}, and delete
