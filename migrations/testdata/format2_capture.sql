BEGIN;
SET LOCAL lock_timeout = '3s';
LOCK TABLE "public"."orders" IN SHARE ROW EXCLUSIVE MODE;
CREATE OR REPLACE FUNCTION tidegate."capture public.orders"() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET row_security = off SET TimeZone = 'UTC' SET DateStyle = 'ISO' SET IntervalStyle = 'postgres' SET extra_float_digits = 1 SET bytea_output = 'hex' SET lc_monetary = 'C' AS $capture$
DECLARE
    given_type text := nullif(current_setting('tidegate.event_type', true), '');
    created    text := coalesce(CASE TG_OP WHEN 'INSERT' THEN given_type END, 'created');
    changed    text := coalesce(given_type, 'changed');
    removed    text := coalesce(CASE WHEN TG_OP IN ('DELETE', 'TRUNCATE') THEN given_type END, 'removed');
    random_id  text := left(gen_random_uuid()::text, 24);
    truncated  text := 'ONLY ' || TG_RELID::regclass;
    problem    text;
    row_json   text;
    waiting    bigint;
BEGIN
    IF TG_TABLE_SCHEMA || '.' || TG_TABLE_NAME = ANY (regexp_split_to_array(current_setting('tidegate.announced', true), '\s*,\s*')) THEN
        RETURN NULL; -- the application writes this event itself
    END IF;
    BEGIN
        IF EXISTS (SELECT FROM tidegate.uncaptured_rows WHERE relation = TG_RELID AND NOT tried) THEN
            RAISE EXCEPTION 'earlier changes of the table wait'; -- and this one behind them, to keep the order
        ELSIF TG_OP = 'INSERT' THEN
            INSERT INTO "public"."outbox" (id, aggregate_type, aggregate_id, event_type, aggregate_version, payload, headers)
            SELECT (random_id || to_hex(140737488355328 + 2 * coalesce(o.at, n.at) + CASE WHEN o.key IS NULL THEN 1 ELSE 0 END))::uuid,
                   'orders',
                   coalesce(n.id, o.id),
                   CASE WHEN n.key IS NULL THEN removed WHEN o.key IS NULL THEN created ELSE changed END,
                   coalesce(n.version, o.version + 1),
                   CASE WHEN coalesce(n.large, o.large) THEN '{}' ELSE coalesce(n.payload, o.payload) END,
                   CASE WHEN coalesce(n.large, o.large) THEN '{"Schema-Version": "1", "Payload-Omitted": "too large"}'::jsonb ELSE '{"Schema-Version": "1"}' END
              FROM (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, payload,
                          pg_column_size(payload) > 150000 AND octet_length(payload::text) > 1000000 AS large
                     FROM new_rows AS r, LATERAL (SELECT jsonb_build_object('total', r."total") AS payload OFFSET 0) AS p) AS o
              RIGHT JOIN (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, payload,
                          pg_column_size(payload) > 150000 AND octet_length(payload::text) > 1000000 AS large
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
              FROM (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, payload,
                          pg_column_size(payload) > 150000 AND octet_length(payload::text) > 1000000 AS large
                     FROM old_rows AS r, LATERAL (SELECT jsonb_build_object('total', r."total") AS payload OFFSET 0) AS p) AS o
              FULL JOIN (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, payload,
                          pg_column_size(payload) > 150000 AND octet_length(payload::text) > 1000000 AS large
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
              FROM (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, payload,
                          pg_column_size(payload) > 150000 AND octet_length(payload::text) > 1000000 AS large
                     FROM old_rows AS r, LATERAL (SELECT jsonb_build_object('total', r."total") AS payload OFFSET 0) AS p) AS o
              LEFT JOIN (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, payload,
                          pg_column_size(payload) > 150000 AND octet_length(payload::text) > 1000000 AS large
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
              FROM (SELECT $1 AS random_id, $2 AS created, $3 AS changed, $4 AS removed) AS v, (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, payload,
                          pg_column_size(payload) > 150000 AND octet_length(payload::text) > 1000000 AS large
                     FROM "truncated rows" AS r, LATERAL (SELECT jsonb_build_object('total', r."total") AS payload OFFSET 0) AS p) AS o
              LEFT JOIN (SELECT row_number() OVER () AS at, r."id"::text AS key, r."id"::text AS id, coalesce(r."version", 0) AS version, payload,
                          pg_column_size(payload) > 150000 AND octet_length(payload::text) > 1000000 AS large
                     FROM "truncated rows" AS r, LATERAL (SELECT jsonb_build_object('total', r."total") AS payload OFFSET 0) AS p) AS n ON false
             WHERE n.key IS NULL OR o.key IS NULL OR n.payload <> o.payload$events$, '"truncated rows"', truncated) USING random_id, created, changed, removed;
        END IF;
        RETURN NULL;
    EXCEPTION WHEN OTHERS THEN -- no error may reach the application
        problem := SQLERRM;
    END;

    -- The changed rows wait, with all their columns as text, until tidegate migrate capture runs again.
    BEGIN
        SELECT 'jsonb_object(ARRAY[' || string_agg(format('%L, r.%I::text', attname, attname), ', ') || '])' INTO row_json
          FROM pg_attribute WHERE attrelid = TG_RELID AND attnum > 0 AND NOT attisdropped;
        EXECUTE 'INSERT INTO tidegate.uncaptured (relation, problem, event_type, old_row, new_row) SELECT $1, $2, $3, ' || CASE TG_OP
            WHEN 'INSERT' THEN 'NULL, ' || row_json || ' FROM new_rows AS r'
            WHEN 'UPDATE' THEN 'o.whole, n.whole FROM (SELECT row_number() OVER () AS at, ' || row_json || ' AS whole FROM old_rows AS r) AS o
                           FULL JOIN (SELECT row_number() OVER () AS at, ' || row_json || ' AS whole FROM new_rows AS r) AS n USING (at) ORDER BY at'
            WHEN 'DELETE' THEN row_json || ', NULL FROM old_rows AS r'
            ELSE row_json || ', NULL FROM ' || truncated || ' AS r' END
          USING TG_RELID::regclass, problem, given_type;
        GET DIAGNOSTICS waiting = ROW_COUNT;
        RAISE WARNING 'tidegate: % changes of %.% wait in tidegate.uncaptured: %', waiting, TG_TABLE_SCHEMA, TG_TABLE_NAME, problem
            USING HINT = 'Remove the cause, then run tidegate migrate capture again. It writes them to the outbox.';
    EXCEPTION WHEN OTHERS THEN
        RAISE WARNING 'tidegate: the % of %.% was not captured: %', TG_OP, TG_TABLE_SCHEMA, TG_TABLE_NAME, problem
            USING DETAIL = SQLERRM, HINT = 'No event was written. Remove the cause, and announce the change yourself.';
    END;
    RETURN NULL;
END
$capture$;
REVOKE ALL ON FUNCTION tidegate."capture public.orders"() FROM PUBLIC;
ALTER FUNCTION tidegate."capture public.orders"() OWNER TO "postgres"; -- with whose privileges it runs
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
    FOR w IN SELECT * FROM tidegate.uncaptured WHERE (relation = '"public"."orders"'::regclass OR relation IN (SELECT relid FROM pg_partition_tree('"public"."orders"'::regclass))) ORDER BY seq LOOP
        created := coalesce(CASE WHEN w.old_row IS NULL THEN w.event_type END, 'created');
        changed := coalesce(w.event_type, 'changed');
        removed := coalesce(CASE WHEN w.new_row IS NULL THEN w.event_type END, 'removed');
        random_id := left(gen_random_uuid()::text, 24);
        BEGIN
            SELECT name INTO missing FROM unnest(ARRAY['version', 'id', 'total']) AS name WHERE NOT coalesce(w.new_row, w.old_row) ? name;
            IF FOUND THEN -- it was written before the column had this name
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
              FROM (SELECT row_number() OVER () AS at, (r.whole ->> 'id')::pg_catalog.int4::text AS key, (r.whole ->> 'id')::pg_catalog.int4::text AS id, coalesce((r.whole ->> 'version')::pg_catalog.int4, 0) AS version, payload,
                          pg_column_size(payload) > 150000 AND octet_length(payload::text) > 1000000 AS large
                     FROM (SELECT w.old_row AS whole WHERE w.old_row IS NOT NULL) AS r, LATERAL (SELECT jsonb_build_object('total', (r.whole ->> 'total')::pg_catalog.int4) AS payload OFFSET 0) AS p) AS o
              FULL JOIN (SELECT row_number() OVER () AS at, (r.whole ->> 'id')::pg_catalog.int4::text AS key, (r.whole ->> 'id')::pg_catalog.int4::text AS id, coalesce((r.whole ->> 'version')::pg_catalog.int4, 0) AS version, payload,
                          pg_column_size(payload) > 150000 AND octet_length(payload::text) > 1000000 AS large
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
RESET ROLE;
COMMIT;
