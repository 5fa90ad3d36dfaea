
-- capture revision {revision}
DECLARE
    given_type text := nullif(current_setting('tidegate.event_type', true), '');
    created    text := coalesce(CASE TG_OP WHEN 'INSERT' THEN given_type END, 'created');
    changed    text := coalesce(given_type, 'changed');
    removed    text := coalesce(CASE WHEN TG_OP IN ('DELETE', 'TRUNCATE') THEN given_type END, 'removed');
    random_id  text := left(gen_random_uuid()::text, 24);
    captured   regclass := TG_RELID;
    truncated  text;
    problem    text;
    row_json   text;
    written    bigint := 0;
    temporary  boolean := false; -- the problem can pass by itself
    behind     text := 'earlier changes of the table wait';
    last_fired text := 'tidegate.captured_' || coalesce(pg_partition_root(TG_RELID)::oid, TG_RELID);
    statement  text := statement_timestamp();
    differs    boolean := true;
BEGIN
    IF TG_NARGS > 0 THEN -- the trigger of a partition
        SELECT whole.tgrelid INTO captured FROM pg_trigger AS own JOIN pg_trigger AS whole USING (tgname, tgfoid)
         WHERE own.tgrelid = TG_RELID AND tgname = TG_NAME AND whole.tgnargs = 0 AND whole.tgenabled <> 'D'
           AND whole.tgrelid = ANY (ARRAY(SELECT relid::oid FROM pg_partition_ancestors(TG_RELID)));
        IF NOT FOUND THEN
            RETURN NULL; -- it was detached
        END IF;
        -- Rows leave a default partition for a new one, which writes no event when it is attached. The retry sees whether they are gone.
        IF TG_OP = 'DELETE' AND current_setting('transaction_isolation') = 'read committed' THEN
            IF EXISTS (SELECT FROM pg_partitioned_table WHERE partdefid = TG_RELID) AND NOT row_security_active(captured) THEN
                problem := {moving};
            END IF;
        END IF;
    END IF;
    IF current_setting('tidegate.announced', true) <> '' THEN
        IF EXISTS (SELECT FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = relnamespace
                    WHERE c.oid IN (TG_RELID, captured) AND nspname || '.' || relname = ANY (regexp_split_to_array(current_setting('tidegate.announced'), '\s*,\s*'))) THEN
            RETURN NULL; -- the application writes this event itself
        END IF;
    END IF;
    IF TG_OP = 'TRUNCATE' THEN
        truncated := {truncated_rows};
        IF truncated IS NULL THEN
            RETURN NULL;
        END IF;
    END IF;
    BEGIN
        IF problem IS NULL AND EXISTS (SELECT FROM tidegate.uncaptured_rows WHERE relation = captured AND (NOT tried OR {may_have_moved})) THEN
            IF {may_have_moved} THEN -- a row whose key is inserted again has not moved
                UPDATE tidegate.uncaptured AS w SET problem = behind, tried = false WHERE w.relation = captured AND w.problem = {moving} AND {is_inserted};
            END IF;
            -- The application's statement retries only a few changes, and risks no serialization failure. The bridge retries the others.
            IF current_setting('transaction_isolation') = 'read committed' AND (
                SELECT count(*) <= 100 AND bool_and(few.problem = behind OR few.problem LIKE 'temporary: %')
                  FROM (SELECT u.problem FROM tidegate.uncaptured AS u WHERE relation = captured AND NOT tried LIMIT 101) AS few) THEN
                PERFORM {function}((SELECT count(*) FROM tidegate.uncaptured_rows WHERE relation = captured AND NOT tried)::integer);
            END IF;
            IF EXISTS (SELECT FROM tidegate.uncaptured_rows WHERE relation = captured AND NOT tried) THEN
                problem := behind;
            END IF;
        END IF;
        IF problem IS NOT NULL THEN
            NULL; -- this change waits
        ELSIF TG_OP = 'INSERT' THEN
            {inserted};
        ELSIF TG_OP = 'UPDATE' THEN
            {updated};
        ELSIF TG_OP = 'DELETE' THEN
            {deleted};
        ELSE
            PERFORM set_config('{truncating}', 'on', true);
            EXECUTE replace({truncated}, '"truncated rows"', truncated) USING random_id, created, changed, removed, TG_RELID;
            PERFORM set_config('{truncating}', '', true);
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
            EXECUTE 'INSERT INTO tidegate.uncaptured (relation, problem, tried, event_type, old_row, new_row) SELECT $1, $2, $3, $4, ' || CASE TG_OP
                WHEN 'INSERT' THEN 'NULL, ' || row_json || ' FROM new_rows AS r'
                WHEN 'UPDATE' THEN 'o.whole, n.whole FROM (SELECT row_number() OVER () AS at, ' || row_json || ' AS whole FROM old_rows AS r) AS o
                               FULL JOIN (SELECT row_number() OVER () AS at, ' || row_json || ' AS whole FROM new_rows AS r) AS n USING (at) ORDER BY at'
                WHEN 'DELETE' THEN row_json || ', NULL FROM old_rows AS r'
                ELSE row_json || ', NULL FROM ' || truncated || ' AS r' END
              USING captured, CASE WHEN temporary THEN 'temporary: ' ELSE '' END || problem, problem = {moving}, given_type;
            IF problem = {moving} THEN
                RETURN NULL;
            END IF;
            GET DIAGNOSTICS written = ROW_COUNT;
            RAISE WARNING 'tidegate: % changes of %.% wait in tidegate.uncaptured: %', written, TG_TABLE_SCHEMA, TG_TABLE_NAME, problem
                USING HINT = 'The bridge retries them. If they stay, remove the cause, then run tidegate migrate capture again.';
        EXCEPTION WHEN OTHERS THEN
            RAISE WARNING 'tidegate: the % of %.% was not captured: %', TG_OP, TG_TABLE_SCHEMA, TG_TABLE_NAME, problem
                USING DETAIL = SQLERRM, HINT = 'No event was written. Remove the cause, and announce the change yourself.';
            BEGIN -- without its rows, so that tidegate status reports it
                INSERT INTO tidegate.uncaptured (relation, problem, tried) VALUES (captured, format(
                    'a %s has no events: %s. Announce the change yourself, then run: DELETE FROM tidegate.uncaptured WHERE old_row IS NULL AND new_row IS NULL',
                    TG_OP, problem), true);
            EXCEPTION WHEN OTHERS THEN
            END;
        END;
    END IF;

    -- If one statement fires several triggers, PostgreSQL may run them in another order than the changes. Each but the first therefore
    -- compares its rows with the table, unless policies hide rows, or tables that inherit can have the same keys. Inserts alone cannot
    -- concern one row twice, and reading the table would make SERIALIZABLE writers conflict.
    IF written = 0 OR TG_OP = 'TRUNCATE' THEN
        RETURN NULL;
    ELSIF starts_with(current_setting(last_fired, true), statement) IS NOT TRUE THEN
        last_fired := set_config(last_fired, statement || TG_OP, true);
    ELSIF TG_OP = 'INSERT' AND current_setting(last_fired) = statement || 'INSERT' THEN
        RETURN NULL;
    ELSIF NOT row_security_active(captured) THEN
        last_fired := set_config(last_fired, statement, true);
        BEGIN
            IF TG_RELID = to_regclass({table}) THEN -- these plans are kept, unlike that of the corrections
                {look_for_differences}
            END IF;
            IF NOT differs THEN
                RETURN NULL;
            ELSIF pg_partition_root(TG_RELID) IS NULL AND EXISTS (SELECT FROM pg_inherits WHERE inhparent = TG_RELID) THEN
                RETURN NULL;
            END IF;
            EXECUTE {corrections}
              USING captured, behind, given_type;
            GET DIAGNOSTICS written = ROW_COUNT;
            IF written > 0 AND problem IS NULL THEN
                BEGIN
                    PERFORM {function}(written::integer);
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
