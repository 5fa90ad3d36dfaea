-- The tables of the Go package inbox, in the database that events are applied to. Safe to run again, also by several processes at once.
SELECT pg_advisory_xact_lock(hashtextextended('tidegate_inbox', 0));

CREATE SCHEMA IF NOT EXISTS tidegate_inbox;

-- One row for each consumer: which instance reads the stream, and up to where every event is finished.
CREATE TABLE IF NOT EXISTS tidegate_inbox.reader (
    consumer text        PRIMARY KEY,
    stream   text        NOT NULL,                      -- name and creation time: another stream has other sequences
    seq      bigint      NOT NULL,                      -- every event up to this stream sequence is applied or parked
    stored   bigint      NOT NULL DEFAULT 0,            -- when message seq was stored, in ns since 1970: shows whether it is still the same message
    seen     bigint      NOT NULL,                      -- up to here the stream had nothing more for this consumer
    subjects text        NOT NULL,                      -- Config.Subjects of the last active instance, sorted; empty: the whole stream
    holder   uuid,                                      -- the active instance, a new value at each take-over
    server   timestamptz,                               -- start time of the server on which it became active
    beat     timestamptz NOT NULL DEFAULT '-infinity'   -- its last sign of life
) WITH (fillfactor = 50);

-- The active instance again. Every event reads this row. The row in reader gets a new version each second, and while an old snapshot
-- keeps all of them, reading it would become slow.
CREATE TABLE IF NOT EXISTS tidegate_inbox.active (
    consumer text        PRIMARY KEY,
    holder   uuid        NOT NULL,
    server   timestamptz NOT NULL
);

-- The ids of the events that were applied, parked or discarded.
CREATE TABLE IF NOT EXISTS tidegate_inbox.processed (
    consumer text        NOT NULL,
    msg_id   text        NOT NULL,
    at       timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (consumer, msg_id)
);

-- Events that failed (error is set) and events that wait behind them. The oldest row of an aggregate is applied at retry_at.
CREATE TABLE IF NOT EXISTS tidegate_inbox.parked (
    consumer  text        NOT NULL,
    aggregate text        NOT NULL,
    id        bigint      NOT NULL GENERATED ALWAYS AS IDENTITY,
    msg_id    text        NOT NULL,
    subject   text        NOT NULL,
    headers   jsonb       NOT NULL,
    body      bytea,
    attempts  int         NOT NULL DEFAULT 0,
    error     text,
    retry_at  timestamptz DEFAULT now(),                -- NULL: only after a manual retry
    parked_at timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (consumer, aggregate, id)
);

-- The highest version of each aggregate that was applied. Used with Config.DiscardStale.
CREATE TABLE IF NOT EXISTS tidegate_inbox.version (
    consumer  text   NOT NULL,
    aggregate text   NOT NULL,
    version   bigint NOT NULL,
    PRIMARY KEY (consumer, aggregate)
);

INSERT INTO tidegate_inbox.active VALUES ('billing', '1cb0774d-3020-4c28-b72b-b559a1b1d1a0', '2026-12-25 04:02:14.70483+00');
INSERT INTO tidegate_inbox.parked OVERRIDING SYSTEM VALUE VALUES ('billing', 'app/public.outbox/order/a', 1, 'app/public.outbox/a-2', 'outbox.order.a', '{"Nats-Msg-Id": ["app/public.outbox/a-2"], "Tidegate-Id": ["a-2"], "Tidegate-Version": ["2"], "Tidegate-Event-Type": ["OrderChanged"], "Tidegate-Aggregate-Id": ["a"], "Tidegate-Committed-At": ["2026-12-25T04:02:14.807757566Z"], "Tidegate-Aggregate-Type": ["order"]}', '\x7b2276657273696f6e223a327d', 1, 'account ? is locked', NULL, '2026-12-25 04:02:14.833741+00');
INSERT INTO tidegate_inbox.parked OVERRIDING SYSTEM VALUE VALUES ('billing', 'app/public.outbox/order/a', 2, 'app/public.outbox/a-3', 'outbox.order.a', '{"Nats-Msg-Id": ["app/public.outbox/a-3"], "Tidegate-Id": ["a-3"], "Tidegate-Version": ["3"], "Tidegate-Event-Type": ["OrderChanged"], "Tidegate-Aggregate-Id": ["a"], "Tidegate-Committed-At": ["2026-12-25T04:02:14.807769298Z"], "Tidegate-Aggregate-Type": ["order"]}', '\x7b2276657273696f6e223a337d', 0, NULL, '2026-12-25 04:02:14.835115+00', '2026-12-25 04:02:14.835115+00');
INSERT INTO tidegate_inbox.processed VALUES ('billing', 'app/public.outbox/b-5', '2026-12-25 04:02:14.826949+00');
INSERT INTO tidegate_inbox.processed VALUES ('billing', 'app/public.outbox/a-1', '2026-12-25 04:02:14.829281+00');
INSERT INTO tidegate_inbox.processed VALUES ('billing', 'app/public.outbox/a-2', '2026-12-25 04:02:14.833741+00');
INSERT INTO tidegate_inbox.processed VALUES ('billing', 'app/public.outbox/a-3', '2026-12-25 04:02:14.835115+00');
INSERT INTO tidegate_inbox.reader VALUES ('billing', 'OUTBOX@2026-12-25T04:02:14.805732515Z', 4, 1798171334808581999, 4, '', '1cb0774d-3020-4c28-b72b-b559a1b1d1a0', '2026-12-25 04:02:14.70483+00', '-infinity');
INSERT INTO tidegate_inbox.version VALUES ('billing', 'app/public.outbox/order/b', 5);
INSERT INTO tidegate_inbox.version VALUES ('billing', 'app/public.outbox/order/a', 1);
SELECT pg_catalog.setval('tidegate_inbox.parked_id_seq', 2, true);
