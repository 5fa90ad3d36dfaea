SET client_encoding = 'UTF8';
BEGIN;
SET LOCAL lock_timeout = '3s';
LOCK TABLE "public"."orders" IN SHARE ROW EXCLUSIVE MODE;
CREATE OR REPLACE FUNCTION tidegate."capture public.orders"() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET row_security = off SET TimeZone = 'UTC' SET DateStyle = 'ISO' SET IntervalStyle = 'postgres' SET extra_float_digits = 1 SET bytea_output = 'hex' SET lc_monetary = 'C' AS $capture$
-- capture revision 2
DECLARE
    given_type text := nullif(current_setting('tidegate.event_type', true), '');
    created    text := coalesce(CASE TG_OP WHEN 'INSERT' THEN given_type END, 'created');
    changed    text := coalesce(given_type, 'changed');
    removed    text := coalesce(CASE WHEN TG_OP IN ('DELETE', 'TRUNCATE') THEN given_type END, 'removed');
    random_id  text := left(gen_random_uuid()::text, 24);
    truncated  text := 'ONLY ' || TG_RELID::regclass;
    problem    text;
    row_json   text;
    written    bigint := 0;
    temporary  boolean := false; -- the problem can pass by itself
    behind     text := 'earlier changes of the table wait';
    last_fired text := 'tidegate.captured_' || coalesce(pg_partition_root(TG_RELID)::oid, TG_RELID);
BEGIN
    IF TG_TABLE_SCHEMA || '.' || TG_TABLE_NAME = ANY (regexp_split_to_array(current_setting('tidegate.announced', true), '\s*,\s*')) THEN
        RETURN NULL; -- the application writes this event itself
    END IF;
    BEGIN
        IF EXISTS (SELECT FROM tidegate.uncaptured_rows WHERE relation = TG_RELID AND NOT tried) THEN
            -- The application's statement retries only a few changes, and risks no serialization failure. The bridge retries the others.
            IF current_setting('transaction_isolation') = 'read committed' AND (
                SELECT count(*) <= 100 AND bool_and(few.problem = behind OR few.problem LIKE 'temporary: %')
                  FROM (SELECT u.problem FROM tidegate.uncaptured AS u WHERE relation = TG_RELID AND NOT tried LIMIT 101) AS few) THEN
                PERFORM tidegate."capture public.orders"(100);
            END IF;
            IF EXISTS (SELECT FROM tidegate.uncaptured_rows WHERE relation = TG_RELID AND NOT tried) THEN
                problem := behind;
            END IF;
        END IF;
        IF problem IS NOT NULL THEN
            NULL; -- this change waits too, to keep the order
        ELSIF TG_OP = 'INSERT' THEN
            INSERT INTO "public"."outbox" (id, aggregate_type, aggregate_id, event_type, aggregate_version, payload, headers)
            SELECT (random_id || to_hex(140737488355328 + 2 * coalesce(o.at, n.at) + CASE WHEN o.key IS NULL THEN 1 ELSE 0 END))::uuid,
                   'orders',
                   coalesce(n.id, o.id),
                   CASE WHEN n.key IS NULL THEN removed WHEN o.key IS NULL THEN created ELSE changed END,
                   coalesce(n.version, o.version + 1),
                   CASE WHEN coalesce(n.large, o.large) THEN '{}' ELSE coalesce(n.payload, o.payload) END,
                   CASE WHEN coalesce(n.large, o.large) THEN '{"Schema-Version": "1", "Payload-Omitted": "too large"}'::jsonb ELSE '{"Schema-Version": "1"}' END
              FROM (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, p.payload,
                          pg_column_size(p.payload) > 150000 AND octet_length(p.payload::text) > 1000000 AS large
                     FROM new_rows AS r, LATERAL (SELECT jsonb_build_object('total', r."total") AS payload OFFSET 0) AS p) AS o
              RIGHT JOIN (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, p.payload,
                          pg_column_size(p.payload) > 150000 AND octet_length(p.payload::text) > 1000000 AS large
                     FROM new_rows AS r, LATERAL (SELECT jsonb_build_object('total', r."total") AS payload OFFSET 0) AS p) AS n ON false
             WHERE n.key IS NULL OR o.key IS NULL OR n.payload <> o.payload;
        ELSIF TG_OP = 'UPDATE' THEN
            INSERT INTO "public"."outbox" (id, aggregate_type, aggregate_id, event_type, aggregate_version, payload, headers)
            SELECT (random_id || to_hex(140737488355328 + 2 * coalesce(o.at, n.at) + CASE WHEN o.key IS NULL THEN 1 ELSE 0 END))::uuid,
                   'orders',
                   coalesce(n.id, o.id),
                   CASE WHEN n.key IS NULL THEN removed WHEN o.key IS NULL THEN created ELSE changed END,
                   coalesce(n.version, o.version + 1),
                   CASE WHEN coalesce(n.large, o.large) THEN '{}' ELSE coalesce(n.payload, o.payload) END,
                   CASE WHEN coalesce(n.large, o.large) THEN '{"Schema-Version": "1", "Payload-Omitted": "too large"}'::jsonb ELSE '{"Schema-Version": "1"}' END
              FROM (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, p.payload,
                          pg_column_size(p.payload) > 150000 AND octet_length(p.payload::text) > 1000000 AS large
                     FROM old_rows AS r, LATERAL (SELECT jsonb_build_object('total', r."total") AS payload OFFSET 0) AS p) AS o
              FULL JOIN (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, p.payload,
                          pg_column_size(p.payload) > 150000 AND octet_length(p.payload::text) > 1000000 AS large
                     FROM new_rows AS r, LATERAL (SELECT jsonb_build_object('total', r."total") AS payload OFFSET 0) AS p) AS n ON n.key = o.key AND (n.at = o.at OR (SELECT count(*) FROM old_rows) <> (SELECT count(*) FROM new_rows))
             WHERE n.key IS NULL OR o.key IS NULL OR n.payload <> o.payload
             ORDER BY coalesce(o.at, n.at), o.key IS NULL;
        ELSIF TG_OP = 'DELETE' THEN
            INSERT INTO "public"."outbox" (id, aggregate_type, aggregate_id, event_type, aggregate_version, payload, headers)
            SELECT (random_id || to_hex(140737488355328 + 2 * coalesce(o.at, n.at) + CASE WHEN o.key IS NULL THEN 1 ELSE 0 END))::uuid,
                   'orders',
                   coalesce(n.id, o.id),
                   CASE WHEN n.key IS NULL THEN removed WHEN o.key IS NULL THEN created ELSE changed END,
                   coalesce(n.version, o.version + 1),
                   CASE WHEN coalesce(n.large, o.large) THEN '{}' ELSE coalesce(n.payload, o.payload) END,
                   CASE WHEN coalesce(n.large, o.large) THEN '{"Schema-Version": "1", "Payload-Omitted": "too large"}'::jsonb ELSE '{"Schema-Version": "1"}' END
              FROM (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, p.payload,
                          pg_column_size(p.payload) > 150000 AND octet_length(p.payload::text) > 1000000 AS large
                     FROM old_rows AS r, LATERAL (SELECT jsonb_build_object('total', r."total") AS payload OFFSET 0) AS p) AS o
              LEFT JOIN (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, p.payload,
                          pg_column_size(p.payload) > 150000 AND octet_length(p.payload::text) > 1000000 AS large
                     FROM old_rows AS r, LATERAL (SELECT jsonb_build_object('total', r."total") AS payload OFFSET 0) AS p) AS n ON false
             WHERE n.key IS NULL OR o.key IS NULL OR n.payload <> o.payload;
        ELSE
            EXECUTE replace($events$INSERT INTO "public"."outbox" (id, aggregate_type, aggregate_id, event_type, aggregate_version, payload, headers)
            SELECT (random_id || to_hex(140737488355328 + 2 * coalesce(o.at, n.at) + CASE WHEN o.key IS NULL THEN 1 ELSE 0 END))::uuid,
                   'orders',
                   coalesce(n.id, o.id),
                   CASE WHEN n.key IS NULL THEN removed WHEN o.key IS NULL THEN created ELSE changed END,
                   coalesce(n.version, o.version + 1),
                   CASE WHEN coalesce(n.large, o.large) THEN '{}' ELSE coalesce(n.payload, o.payload) END,
                   CASE WHEN coalesce(n.large, o.large) THEN '{"Schema-Version": "1", "Payload-Omitted": "too large"}'::jsonb ELSE '{"Schema-Version": "1"}' END
              FROM (SELECT $1 AS random_id, $2 AS created, $3 AS changed, $4 AS removed) AS v, (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, p.payload,
                          pg_column_size(p.payload) > 150000 AND octet_length(p.payload::text) > 1000000 AS large
                     FROM "truncated rows" AS r, LATERAL (SELECT jsonb_build_object('total', r."total") AS payload OFFSET 0) AS p) AS o
              LEFT JOIN (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, p.payload,
                          pg_column_size(p.payload) > 150000 AND octet_length(p.payload::text) > 1000000 AS large
                     FROM "truncated rows" AS r, LATERAL (SELECT jsonb_build_object('total', r."total") AS payload OFFSET 0) AS p) AS n ON false
             WHERE n.key IS NULL OR o.key IS NULL OR n.payload <> o.payload$events$, '"truncated rows"', truncated) USING random_id, created, changed, removed, TG_RELID;
        END IF;
        GET DIAGNOSTICS written = ROW_COUNT;
    EXCEPTION WHEN OTHERS THEN -- no error may reach the application
        problem := SQLERRM;
        temporary := SQLSTATE = '55P03' OR left(SQLSTATE, 2) IN ('40', '53'); -- lock timeout, deadlock, lack of resources
    END;

    IF problem IS NOT NULL THEN -- the changed rows wait, with all their columns as text
        BEGIN
            SELECT 'jsonb_object(ARRAY[' || string_agg(format('%L, r.%I::text', attname, attname), ', ') || '])' INTO row_json
              FROM pg_attribute WHERE attrelid = TG_RELID AND attnum > 0 AND NOT attisdropped;
            EXECUTE 'INSERT INTO tidegate.uncaptured (relation, problem, event_type, old_row, new_row) SELECT $1, $2, $3, ' || CASE TG_OP
                WHEN 'INSERT' THEN 'NULL, ' || row_json || ' FROM new_rows AS r'
                WHEN 'UPDATE' THEN 'o.whole, n.whole FROM (SELECT row_number() OVER () AS at, ' || row_json || ' AS whole FROM old_rows AS r) AS o
                               FULL JOIN (SELECT row_number() OVER () AS at, ' || row_json || ' AS whole FROM new_rows AS r) AS n USING (at) ORDER BY at'
                WHEN 'DELETE' THEN row_json || ', NULL FROM old_rows AS r'
                ELSE row_json || ', NULL FROM ' || truncated || ' AS r' END
              USING TG_RELID::regclass, CASE WHEN temporary THEN 'temporary: ' ELSE '' END || problem, given_type;
            GET DIAGNOSTICS written = ROW_COUNT;
            RAISE WARNING 'tidegate: % changes of %.% wait in tidegate.uncaptured: %', written, TG_TABLE_SCHEMA, TG_TABLE_NAME, problem
                USING HINT = 'The bridge retries them. If they stay, remove the cause, then run tidegate migrate capture again.';
        EXCEPTION WHEN OTHERS THEN
            RAISE WARNING 'tidegate: the % of %.% was not captured: %', TG_OP, TG_TABLE_SCHEMA, TG_TABLE_NAME, problem
                USING DETAIL = SQLERRM, HINT = 'No event was written. Remove the cause, and announce the change yourself.';
        END;
    END IF;

    -- If one statement fires several triggers, PostgreSQL may run them in another order than the changes. Each but the first therefore
    -- compares its rows with the table, unless policies hide rows, or tables that inherit can have the same keys.
    IF written = 0 OR TG_OP = 'TRUNCATE' THEN
        RETURN NULL;
    ELSIF current_setting(last_fired, true) IS DISTINCT FROM statement_timestamp()::text THEN
        PERFORM set_config(last_fired, statement_timestamp()::text, true);
    ELSIF NOT row_security_active(TG_RELID) AND (pg_partition_root(TG_RELID) IS NOT NULL OR NOT EXISTS (SELECT FROM pg_inherits WHERE inhparent = TG_RELID)) THEN
        BEGIN
            EXECUTE 'INSERT INTO tidegate.uncaptured (relation, problem, event_type, old_row, new_row) SELECT $1, $2, $3, told.whole, actual.whole FROM (SELECT DISTINCT ON (k0) * FROM ('
                 || concat_ws(' UNION ALL ', CASE WHEN TG_OP <> 'INSERT' THEN 'SELECT r."id" AS k0, 0 AS at, NULL::jsonb AS whole FROM old_rows AS r' END, CASE WHEN TG_OP <> 'DELETE' THEN 'SELECT r."id" AS k0, row_number() OVER () AS at, jsonb_object(ARRAY[''version'', r."version"::text, ''id'', r."id"::text, ''total'', r."total"::text]) AS whole FROM new_rows AS r' END)
                 || ') AS u ORDER BY k0, at DESC) AS told LEFT JOIN LATERAL (SELECT jsonb_object(ARRAY[''version'', r."version"::text, ''id'', r."id"::text, ''total'', r."total"::text]) AS whole FROM ' || TG_RELID::regclass
                 || ' AS r WHERE r."id" OPERATOR(pg_catalog.=) told.k0 AND age(r.xmin) <= 0 LIMIT 1) AS actual ON true WHERE told.whole IS DISTINCT FROM actual.whole'
              USING TG_RELID::regclass, behind, given_type;
            GET DIAGNOSTICS written = ROW_COUNT;
            IF written > 0 AND problem IS NULL THEN
                BEGIN
                    PERFORM tidegate."capture public.orders"(written::integer);
                EXCEPTION WHEN OTHERS THEN
                    RAISE WARNING 'tidegate: % changes of %.% wait in tidegate.uncaptured: %', written, TG_TABLE_SCHEMA, TG_TABLE_NAME, SQLERRM;
                END;
            END IF;
        EXCEPTION WHEN OTHERS THEN
            RAISE WARNING 'tidegate: the events of %.% were not compared with the table: %', TG_TABLE_SCHEMA, TG_TABLE_NAME, SQLERRM;
        END;
    END IF;
    RETURN NULL;
END
$capture$;
REVOKE ALL ON FUNCTION tidegate."capture public.orders"() FROM PUBLIC;
DO $private$
DECLARE
    names    text[] := ARRAY[E'tidegate."capture public.orders"()'];
    visitors oid[]  := ARRAY(SELECT oid FROM pg_roles WHERE rolname IN ('anon', 'anonymous', 'authenticated', 'web_anon'));
    command  text;
BEGIN
    -- Undo default privileges of anonymous roles, and those of PUBLIC if there are such roles.
    FOR command IN SELECT DISTINCT format('REVOKE ALL ON %s FROM %s CASCADE', o.name, coalesce(nullif(a.grantee, 0)::regrole::text, 'PUBLIC'))
        FROM (SELECT 'FUNCTION ' || oid::regprocedure, proowner, proacl FROM unnest(names::regprocedure[]) AS f JOIN pg_proc ON oid = f) AS o (name, owner, acl), aclexplode(o.acl) AS a
       WHERE a.grantee <> o.owner AND (a.grantee = ANY (visitors) OR a.grantee = 0 AND visitors <> '{}')
    LOOP
        EXECUTE command;
    END LOOP;
END $private$;
ALTER FUNCTION tidegate."capture public.orders"() OWNER TO "postgres"; -- with whose privileges it runs
COMMENT ON FUNCTION tidegate."capture public.orders"() IS 'public.orders'; -- for tidegate doctor, if the table is dropped
CREATE OR REPLACE FUNCTION tidegate."capture public.orders"(integer) RETURNS integer
LANGUAGE plpgsql SECURITY DEFINER SET lock_timeout = '100ms' SET search_path = pg_catalog, pg_temp SET row_security = off SET TimeZone = 'UTC' SET DateStyle = 'ISO' SET IntervalStyle = 'postgres' SET extra_float_digits = 1 SET bytea_output = 'hex' SET lc_monetary = 'C' AS $retry$
-- Writes the events of the first $1 waiting changes, all or none, and returns their number.
DECLARE
    w         record;
    created   text;
    changed   text;
    removed   text;
    random_id text;
    missing   text;
    written   integer := 0;
    tables    oid[] := ARRAY(SELECT tgrelid FROM pg_trigger WHERE tgfoid = to_regprocedure('tidegate."capture public.orders"()'));
BEGIN
    SELECT c.name INTO missing FROM unnest(ARRAY['version', 'id', 'total'], ARRAY['pg_catalog.int4', 'pg_catalog.int4', 'pg_catalog.int4']) AS c(name, type)
      JOIN pg_attribute ON attrelid = tables[1] AND attname = c.name WHERE atttypid <> c.type::regtype;
    IF FOUND THEN -- a cast to the former type could change the value
        RAISE EXCEPTION 'the type of column % has changed', missing;
    END IF;
    FOR w IN SELECT * FROM tidegate.uncaptured WHERE relation = ANY (tables) AND NOT tried ORDER BY seq LIMIT $1 LOOP
        PERFORM FROM tidegate.uncaptured WHERE seq = w.seq FOR UPDATE NOWAIT; -- fails while another session retries
        CONTINUE WHEN NOT FOUND;
        created := coalesce(CASE WHEN w.old_row IS NULL THEN w.event_type END, 'created');
            changed := coalesce(w.event_type, 'changed');
            removed := coalesce(CASE WHEN w.new_row IS NULL THEN w.event_type END, 'removed');
            random_id := left(gen_random_uuid()::text, 24);
            SELECT name INTO missing FROM unnest(ARRAY['version', 'id', 'total']) AS name WHERE NOT coalesce(w.new_row, w.old_row) ? name;
            IF FOUND THEN -- it was written while the column had another name
                RAISE EXCEPTION 'it has no column %', missing;
            END IF;
            INSERT INTO "public"."outbox" (id, aggregate_type, aggregate_id, event_type, aggregate_version, payload, headers)
            SELECT (random_id || to_hex(140737488355328 + 2 * coalesce(o.at, n.at) + CASE WHEN o.key IS NULL THEN 1 ELSE 0 END))::uuid,
                   'orders',
                   coalesce(n.id, o.id),
                   CASE WHEN n.key IS NULL THEN removed WHEN o.key IS NULL THEN created ELSE changed END,
                   coalesce(n.version, o.version + 1),
                   CASE WHEN coalesce(n.large, o.large) THEN '{}' ELSE coalesce(n.payload, o.payload) END,
                   CASE WHEN coalesce(n.large, o.large) THEN '{"Schema-Version": "1", "Payload-Omitted": "too large"}'::jsonb ELSE '{"Schema-Version": "1"}' END
              FROM (SELECT row_number() OVER () AS at, (r.whole ->> 'id')::pg_catalog.int4::text AS key, (r.whole ->> 'id')::pg_catalog.int4::text AS id, coalesce((r.whole ->> 'version')::pg_catalog.int4, 0) AS version, p.payload,
                          pg_column_size(p.payload) > 150000 AND octet_length(p.payload::text) > 1000000 AS large
                     FROM (SELECT w.old_row AS whole WHERE w.old_row IS NOT NULL) AS r, LATERAL (SELECT jsonb_build_object('total', (r.whole ->> 'total')::pg_catalog.int4) AS payload OFFSET 0) AS p) AS o
              FULL JOIN (SELECT row_number() OVER () AS at, (r.whole ->> 'id')::pg_catalog.int4::text AS key, (r.whole ->> 'id')::pg_catalog.int4::text AS id, coalesce((r.whole ->> 'version')::pg_catalog.int4, 0) AS version, p.payload,
                          pg_column_size(p.payload) > 150000 AND octet_length(p.payload::text) > 1000000 AS large
                     FROM (SELECT w.new_row AS whole WHERE w.new_row IS NOT NULL) AS r, LATERAL (SELECT jsonb_build_object('total', (r.whole ->> 'total')::pg_catalog.int4) AS payload OFFSET 0) AS p) AS n ON n.key = o.key
             WHERE n.key IS NULL OR o.key IS NULL OR n.payload <> o.payload
             ORDER BY coalesce(o.at, n.at), o.key IS NULL;
            DELETE FROM tidegate.uncaptured WHERE seq = w.seq;
        written := written + 1;
    END LOOP;
    RETURN written;
END
$retry$;
GRANT EXECUTE ON FUNCTION tidegate."capture public.orders"(integer) TO PUBLIC;
ALTER FUNCTION tidegate."capture public.orders"(integer) OWNER TO "postgres";
CREATE TRIGGER tidegate_capture_insert AFTER INSERT ON "public"."orders"
    REFERENCING NEW TABLE AS new_rows FOR EACH STATEMENT EXECUTE FUNCTION tidegate."capture public.orders"();
CREATE TRIGGER tidegate_capture_update AFTER UPDATE ON "public"."orders"
    REFERENCING OLD TABLE AS old_rows NEW TABLE AS new_rows FOR EACH STATEMENT EXECUTE FUNCTION tidegate."capture public.orders"();
CREATE TRIGGER tidegate_capture_delete AFTER DELETE ON "public"."orders"
    REFERENCING OLD TABLE AS old_rows FOR EACH STATEMENT EXECUTE FUNCTION tidegate."capture public.orders"();
CREATE TRIGGER tidegate_capture_truncate BEFORE TRUNCATE ON "public"."orders"
    FOR EACH STATEMENT EXECUTE FUNCTION tidegate."capture public.orders"();

SET LOCAL search_path = pg_catalog, pg_temp; SET LOCAL row_security = off; SET LOCAL TimeZone = 'UTC'; SET LOCAL DateStyle = 'ISO'; SET LOCAL IntervalStyle = 'postgres'; SET LOCAL extra_float_digits = 1; SET LOCAL bytea_output = 'hex'; SET LOCAL lc_monetary = 'C';
SET LOCAL ROLE "postgres";
DO $waiting$
DECLARE
    w         record;
    created   text;
    changed   text;
    removed   text;
    random_id text;
    missing   text;
BEGIN
    FOR w IN SELECT * FROM tidegate.uncaptured WHERE (relation = '"public"."orders"'::regclass OR relation IN (SELECT relid FROM pg_partition_tree('"public"."orders"'::regclass))) ORDER BY seq FOR UPDATE LOOP -- a bridge may retry them too
        BEGIN
            created := coalesce(CASE WHEN w.old_row IS NULL THEN w.event_type END, 'created');
            changed := coalesce(w.event_type, 'changed');
            removed := coalesce(CASE WHEN w.new_row IS NULL THEN w.event_type END, 'removed');
            random_id := left(gen_random_uuid()::text, 24);
            SELECT name INTO missing FROM unnest(ARRAY['version', 'id', 'total']) AS name WHERE NOT coalesce(w.new_row, w.old_row) ? name;
            IF FOUND THEN -- it was written while the column had another name
                RAISE EXCEPTION 'it has no column %', missing;
            END IF;
            INSERT INTO "public"."outbox" (id, aggregate_type, aggregate_id, event_type, aggregate_version, payload, headers)
            SELECT (random_id || to_hex(140737488355328 + 2 * coalesce(o.at, n.at) + CASE WHEN o.key IS NULL THEN 1 ELSE 0 END))::uuid,
                   'orders',
                   coalesce(n.id, o.id),
                   CASE WHEN n.key IS NULL THEN removed WHEN o.key IS NULL THEN created ELSE changed END,
                   coalesce(n.version, o.version + 1),
                   CASE WHEN coalesce(n.large, o.large) THEN '{}' ELSE coalesce(n.payload, o.payload) END,
                   CASE WHEN coalesce(n.large, o.large) THEN '{"Schema-Version": "1", "Payload-Omitted": "too large"}'::jsonb ELSE '{"Schema-Version": "1"}' END
              FROM (SELECT row_number() OVER () AS at, (r.whole ->> 'id')::pg_catalog.int4::text AS key, (r.whole ->> 'id')::pg_catalog.int4::text AS id, coalesce((r.whole ->> 'version')::pg_catalog.int4, 0) AS version, p.payload,
                          pg_column_size(p.payload) > 150000 AND octet_length(p.payload::text) > 1000000 AS large
                     FROM (SELECT w.old_row AS whole WHERE w.old_row IS NOT NULL) AS r, LATERAL (SELECT jsonb_build_object('total', (r.whole ->> 'total')::pg_catalog.int4) AS payload OFFSET 0) AS p) AS o
              FULL JOIN (SELECT row_number() OVER () AS at, (r.whole ->> 'id')::pg_catalog.int4::text AS key, (r.whole ->> 'id')::pg_catalog.int4::text AS id, coalesce((r.whole ->> 'version')::pg_catalog.int4, 0) AS version, p.payload,
                          pg_column_size(p.payload) > 150000 AND octet_length(p.payload::text) > 1000000 AS large
                     FROM (SELECT w.new_row AS whole WHERE w.new_row IS NOT NULL) AS r, LATERAL (SELECT jsonb_build_object('total', (r.whole ->> 'total')::pg_catalog.int4) AS payload OFFSET 0) AS p) AS n ON n.key = o.key
             WHERE n.key IS NULL OR o.key IS NULL OR n.payload <> o.payload
             ORDER BY coalesce(o.at, n.at), o.key IS NULL;
            DELETE FROM tidegate.uncaptured WHERE seq = w.seq;
        EXCEPTION WHEN OTHERS THEN -- the others need not wait for it
            UPDATE tidegate.uncaptured SET problem = SQLERRM, tried = true WHERE seq = w.seq;
        END;
    END LOOP;
END
$waiting$;
SET LOCAL role TO DEFAULT;
COMMIT;
