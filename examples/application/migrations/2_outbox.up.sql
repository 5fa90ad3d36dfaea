-- +goose Up
-- +goose StatementBegin
-- The generic outbox: a row carries its payload. A table of this name that exists already is left as it is.
DO $private$
DECLARE
    names    text[] := ARRAY(SELECT n FROM unnest(ARRAY[E'public.outbox']) AS n WHERE to_regclass(n) IS NULL);
    visitors oid[]  := ARRAY(SELECT oid FROM pg_roles WHERE rolname IN ('anon', 'anonymous', 'authenticated', 'web_anon'));
    command  text;
BEGIN
CREATE TABLE IF NOT EXISTS public.outbox (
    id                uuid        PRIMARY KEY DEFAULT gen_random_uuid(),
    -- Insert order, for reads of the table; CACHE 1, so that no session hands out numbers it took earlier.
    seq               bigint      NOT NULL GENERATED ALWAYS AS IDENTITY (CACHE 1) UNIQUE,
    aggregate_type    text        NOT NULL,
    aggregate_id      text        NOT NULL,
    event_type        text        NOT NULL,
    aggregate_version bigint,     -- lets consumers discard stale events; NULL: none
    payload           jsonb,      -- NULL is published as an empty body
    headers           jsonb,      -- an object of strings
    traceparent       text,       -- W3C trace context
    created_at        timestamptz NOT NULL DEFAULT now(),
    published_at      timestamptz -- stays NULL: only a polling relay marks rows
) WITH (
    -- By a fixed number of changes: shares of a table that is all inserts and deletes come too late.
    autovacuum_vacuum_scale_factor = 0,
    autovacuum_vacuum_threshold = 5000,
    autovacuum_vacuum_insert_scale_factor = 0,
    autovacuum_vacuum_insert_threshold = 50000,
    autovacuum_analyze_scale_factor = 0,
    autovacuum_analyze_threshold = 20000
);
    -- Undo default privileges of anonymous roles, and those of PUBLIC if there are such roles.
    FOR command IN SELECT DISTINCT format('REVOKE ALL ON %s FROM %s CASCADE', o.name, coalesce(nullif(a.grantee, 0)::regrole::text, 'PUBLIC'))
        FROM (SELECT 'TABLE ' || oid::regclass, relowner, relacl FROM unnest(names::regclass[]) AS t, pg_class
               WHERE oid = ANY (t::oid || ARRAY(SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass
                                AND refclassid = classid AND refobjid = t AND deptype IN ('a', 'i')))) AS o (name, owner, acl), aclexplode(o.acl) AS a
       WHERE a.grantee <> o.owner AND (a.grantee = ANY (visitors) OR a.grantee = 0 AND visitors <> '{}')
    LOOP
        EXECUTE command;
    END LOOP;
END $private$;

CREATE SCHEMA IF NOT EXISTS tidegate;

-- tidegate.emit writes an event from any language, in the caller's transaction. It refuses what the bridge could never publish.
-- It runs with the caller's privileges: every role that may insert into public.outbox can use it, and no other.
CREATE OR REPLACE FUNCTION tidegate.emit(
    aggregate_type    text,
    aggregate_id      text,
    event_type        text,
    payload           jsonb,                  -- NULL: a tombstone
    aggregate_version bigint DEFAULT NULL,
    schema_version    int    DEFAULT 1,
    headers           jsonb  DEFAULT NULL,    -- an object of strings
    traceparent       text   DEFAULT NULL,    -- W3C trace context; '' is none
    id                uuid   DEFAULT gen_random_uuid()
) RETURNS uuid LANGUAGE plpgsql AS $$
DECLARE
    event_id uuid  := coalesce(id, gen_random_uuid());
    own      jsonb := coalesce(nullif(headers, 'null'), '{}');
    parent   text  := nullif(traceparent, '');
    bad      text;
    encoded  text;
    size     int;
BEGIN
    IF coalesce(aggregate_type, '') = '' OR coalesce(aggregate_id, '') = '' OR coalesce(event_type, '') = '' THEN
        RAISE EXCEPTION 'tidegate.emit: aggregate_type, aggregate_id and event_type must not be empty'
            USING ERRCODE = '22023', HINT = 'Pass for example ''order'', ''4711'' and ''OrderPaid''.';
    ELSIF jsonb_typeof(own) <> 'object' THEN
        RAISE EXCEPTION 'tidegate.emit: headers must be a JSON object, not %', jsonb_typeof(own)
            USING ERRCODE = '22023', HINT = 'Pass for example ''{"tenant": "acme"}''.';
    ELSIF parent !~ '^(?!ff)[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}$' THEN
        RAISE EXCEPTION 'tidegate.emit: % is not a W3C traceparent', quote_literal(left(parent, 100))
            USING ERRCODE = '22023', HINT = 'It looks like 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01. Pass NULL if there is none.';
    END IF;
    -- The collation "C" makes upper and lower case the same in every language.
    SELECT key INTO bad FROM jsonb_each(own)
     WHERE jsonb_typeof(value) <> 'string' OR key COLLATE "C" !~ '^[-!#$%&''*+.^_`|~0-9A-Za-z]+$' OR key COLLATE "C" ~* '^(nats|tidegate|ce)-';
    IF FOUND THEN
        RAISE EXCEPTION 'tidegate.emit: header % cannot be published', quote_literal(left(bad, 100))
            USING ERRCODE = '22023', HINT = 'Values must be strings. Names have ASCII letters, digits and hyphens, and must not begin with Nats-, Tidegate- or ce-.';
    END IF;
    -- The bridge percent-encodes control characters and those after them here: each byte then has three.
    encoded := concat(aggregate_type, aggregate_id);
    size := 8 + octet_length(encoded) + 2 * octet_length(regexp_replace(encoded, E'[^\\u0001-\\u001f\\u007f-\\u009f .*>%]+', '', 'g'));
    IF size > 3840 THEN
        RAISE EXCEPTION 'tidegate.emit: aggregate type and id make a subject of % bytes, and at most 3840 are allowed', size
            USING ERRCODE = '54000', HINT = 'Use a shorter id.';
    END IF;
    encoded := concat(aggregate_type, aggregate_id, event_type, (SELECT string_agg(key || '----' || value, '') FROM jsonb_each_text(own)));
    size := 1024 + octet_length(encoded) + 2 * octet_length(regexp_replace(encoded, E'[^\\u0001-\\u001f\\u007f-\\u009f%]+', '', 'g'));
    IF size > 65535 THEN
        RAISE EXCEPTION 'tidegate.emit: the headers have % bytes, and at most 65535 are allowed', size
            USING ERRCODE = '54000', HINT = 'Put the data into the payload.';
    ELSIF size + octet_length(payload::text) > 1048576 THEN
        RAISE EXCEPTION 'tidegate.emit: payload and headers have % bytes, and at most 1048576 are allowed', size + octet_length(payload::text)
            USING ERRCODE = '54000', HINT = 'Store the data elsewhere, and put a reference into the event.';
    END IF;
    INSERT INTO public.outbox (id, aggregate_type, aggregate_id, event_type, aggregate_version, payload, headers, traceparent)
    VALUES (event_id, emit.aggregate_type, emit.aggregate_id, emit.event_type, emit.aggregate_version, emit.payload,
            jsonb_build_object('Schema-Version', coalesce(schema_version, 1)::text) || own, parent);
    RETURN event_id;
END $$;


-- A table public.outbox that is not tidegate's may lack columns. It is not changed, and the function is dropped again. Planning the
-- insert finds out. The notice has the code for "table exists already", like those of the other migrations.
DO $$
BEGIN
    EXECUTE 'EXPLAIN INSERT INTO public.outbox (id, aggregate_type, aggregate_id, event_type, aggregate_version, payload, headers, traceparent)
             SELECT gen_random_uuid(), ''''::text, ''''::text, ''''::text, 0::bigint, ''{}''::jsonb, ''{}''::jsonb, ''''::text';
EXCEPTION WHEN OTHERS THEN
    DROP FUNCTION tidegate.emit;
    RAISE NOTICE 'public.outbox is not tidegate''s own table, so function tidegate.emit was not created: %', SQLERRM USING ERRCODE = '42P07';
END $$;

GRANT USAGE ON SCHEMA tidegate TO PUBLIC; -- the schema holds no application data, and each object has its own privileges
-- tidegate.emit also measures its headers as JSON, in which the bridge reads them. Its owner, privileges and other statements stay.
-- The notice has the code for "table exists already", like those of the other migrations.
DO $migration$
DECLARE
    emit record;
BEGIN
    FOR emit IN SELECT oid, proowner::regrole AS owner, pg_has_role(proowner, 'USAGE') AND has_schema_privilege(pronamespace, 'CREATE') AS replaceable
                  FROM pg_proc WHERE pronamespace = to_regnamespace('tidegate') AND proname = 'emit'
                   AND strpos(prosrc, 'ELSIF size + octet_length(payload::text)') > 0 AND strpos(prosrc, 'bytes as JSON') = 0
    LOOP
        IF NOT emit.replaceable THEN
            RAISE NOTICE 'function tidegate.emit is of an earlier release, and belongs to %: to update it, let a DBA run tidegate migrate up', emit.owner
                USING ERRCODE = '42P07';
            CONTINUE;
        END IF;
        EXECUTE replace(pg_get_functiondef(emit.oid), 'ELSIF size + octet_length(payload::text)', $check$ELSIF octet_length(own::text) > 65500 THEN -- Schema-Version is added
        RAISE EXCEPTION 'tidegate.emit: the headers have % bytes as JSON, and at most 65500 are allowed', octet_length(own::text)
            USING ERRCODE = '54000', HINT = 'Put the data into the payload.';
    ELSIF size + octet_length(payload::text)$check$);
    END LOOP;
END $migration$;
-- +goose StatementEnd
