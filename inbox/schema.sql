-- The tables of the Go package inbox, in the database that events are applied to. Safe to run again, also by several processes at once.
-- Migration tools split a script where a line ends with a semicolon. So within this block, semicolons begin the lines.
DO $private$
DECLARE existing oid[]; visitors oid[]; command text; BEGIN

PERFORM pg_advisory_xact_lock(hashtextextended('tidegate_inbox', 0))
; CREATE SCHEMA IF NOT EXISTS tidegate_inbox
; existing := ARRAY(SELECT oid FROM pg_class WHERE relnamespace = 'tidegate_inbox'::regnamespace)
; visitors := ARRAY(SELECT oid FROM pg_roles WHERE rolname IN ('anon', 'anonymous', 'authenticated', 'web_anon'))

-- One row for each consumer: which instance reads the stream, and up to where every event is finished.
; CREATE TABLE IF NOT EXISTS tidegate_inbox.reader (
    consumer text        PRIMARY KEY,
    stream   text        NOT NULL,                      -- name and creation time: another stream has other sequences
    seq      bigint      NOT NULL,                      -- every event up to this stream sequence is applied or parked
    stored   bigint      NOT NULL DEFAULT 0,            -- when message seq was stored, in ns since 1970: shows whether it is still the same message
    seen     bigint      NOT NULL,                      -- up to here the stream had nothing more for this consumer
    subjects text        NOT NULL,                      -- Config.Subjects of the last active instance, sorted; empty: the whole stream
    holder   uuid,                                      -- the active instance, a new value at each take-over
    server   timestamptz,                               -- start time of the server on which it became active
    beat     timestamptz NOT NULL DEFAULT '-infinity'   -- its last sign of life
) WITH (fillfactor = 50)

-- The active instance again. Every event reads this row. The row in reader gets a new version each second, and while an old snapshot
-- keeps all of them, reading it would become slow.
; CREATE TABLE IF NOT EXISTS tidegate_inbox.active (
    consumer text        PRIMARY KEY,
    holder   uuid        NOT NULL,
    server   timestamptz NOT NULL
)

-- With Config.Partitions: the instances, and the owner and position of each partition. Valid while reader has the same holder.
; CREATE TABLE IF NOT EXISTS tidegate_inbox.sharing (
    consumer text  PRIMARY KEY,
    holder   uuid  NOT NULL,
    state    jsonb NOT NULL
) WITH (fillfactor = 50)

-- The ids of the events that were applied, parked or discarded.
; CREATE TABLE IF NOT EXISTS tidegate_inbox.processed (
    consumer text        NOT NULL,
    msg_id   text        NOT NULL,
    at       timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (consumer, msg_id)
)

-- Events that failed (error is set) and events that wait behind them. The oldest row of an aggregate is applied at retry_at.
; CREATE TABLE IF NOT EXISTS tidegate_inbox.parked (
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
)

-- The highest version of each aggregate that was applied. Used with Config.DiscardStale.
; CREATE TABLE IF NOT EXISTS tidegate_inbox.version (
    consumer  text   NOT NULL,
    aggregate text   NOT NULL,
    version   bigint NOT NULL,
    PRIMARY KEY (consumer, aggregate)
)

-- On what was just created, undo default privileges of anonymous roles, and those of PUBLIC if there are such roles.
; FOR command IN SELECT DISTINCT format('REVOKE ALL ON %s FROM %s', oid::regclass, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'))
    FROM pg_class, aclexplode(relacl)
   WHERE relnamespace = 'tidegate_inbox'::regnamespace AND oid <> ALL (existing)
     AND grantee <> relowner AND (grantee = ANY (visitors) OR grantee = 0 AND visitors <> '{}')
LOOP EXECUTE command; END LOOP; END $private$;
