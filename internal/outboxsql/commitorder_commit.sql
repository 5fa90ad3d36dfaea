/* Runs at the commit. The first row decides for all, and notes that in a setting: {the first seq, the last, whether each row draws again}. */
BEGIN
  /* The usual transaction has one row, and needs few expressions. Either no session has drawn a later number, or no later row has its aggregate. */
  BEGIN
    CASE (CASE WHEN {is_named} THEN CASE WHEN NEW.seq = pg_sequence_last_value({sequence}) THEN set_config({drawn}, '', true)
      WHEN NEW.seq = currval({sequence}) AND NEW.seq >= pg_sequence_last_value({sequence}) - 100 AND current_setting({drawn}, true) LIKE '{1,%,%,1,%}'
        AND {may_search} THEN 'search' END END)
    WHEN '' THEN
      RETURN NULL;
    WHEN 'search' THEN
      IF {is_owner} THEN
        PERFORM FROM ONLY {table} AS t WHERE t.seq > NEW.seq AND {key} = {new_key};
        IF (CASE WHEN NOT FOUND THEN set_config({drawn}, '', true) END) = '' THEN
          RETURN NULL;
        END IF;
      END IF;
    ELSE
    END CASE;
  EXCEPTION WHEN OTHERS THEN
  END;
  DECLARE
    outbox oid := coalesce(pg_partition_root(TG_RELID)::oid, TG_RELID);
    decided bigint[];
    drawn bigint[];
    others text[];
    overtaken tid[];
    place tid;
    changed bigint;
    is_first boolean;
    unused text;
  BEGIN
    BEGIN
      IF pg_typeof(NEW.seq) NOT IN ('bigint', 'integer') THEN
        RETURN NULL;
      END IF;
      decided := nullif(current_setting({decided}, true), '');
      is_first := (NEW.seq BETWEEN decided[1] AND decided[2]) IS NOT TRUE;
      IF is_first THEN
        drawn := nullif(current_setting({drawn}, true), '');
        decided := ARRAY[NEW.seq, currval(coalesce(drawn[2], pg_get_serial_sequence(outbox::regclass::text, 'seq')::regclass::oid::bigint)), NULL];
        /* 1. No other session has drawn a number since this transaction's first. */
        IF NEW.seq >= drawn[3] AND pg_sequence_last_value(drawn[2]) = drawn[3] + drawn[4] - 1 THEN
          decided[3] := 0;
        /* 2. Only the rows of aggregates that others have written since are overtaken. Beyond 100 such rows, all count as that. */
        ELSIF {may_search} AND {is_owner} THEN
          SELECT array_agg(later.key) INTO others FROM (
            SELECT {key} AS key FROM ONLY {table} AS t WHERE t.seq > decided[1] AND NOT {is_own} ORDER BY t.seq LIMIT 101) AS later;
          IF others IS NOT NULL THEN
            overtaken := ARRAY(SELECT t.ctid FROM ONLY {table} AS t WHERE t.seq BETWEEN decided[1] AND decided[2] AND {is_own}
              AND (cardinality(others) > 100 OR {key} = ANY (others)) ORDER BY t.seq);
          END IF;
          IF cardinality(overtaken) > 0 THEN
            IF {may_redraw} THEN
              FOREACH place IN ARRAY overtaken LOOP
                UPDATE ONLY {table} AS t SET seq = DEFAULT WHERE t.ctid = place;
              END LOOP;
            END IF;
          END IF;
          decided[3] := 0;
        END IF;
      END IF;
    EXCEPTION WHEN OTHERS THEN
      IF decided[2] IS NULL THEN
        RETURN NULL;
      END IF;
    END;
    IF is_first THEN
      /* 3. Otherwise each row draws again, unless some have no trigger, and would be left behind. */
      IF decided[3] IS NULL THEN
        BEGIN
          decided[3] := (drawn[1] IS DISTINCT FROM 2 AND {is_owner} AND {may_redraw})::integer;
        EXCEPTION WHEN OTHERS THEN
          decided[3] := 0;
        END;
      END IF;
      unused := set_config({drawn}, '', true) || set_config({decided}, decided::text, true);
    END IF;
    /* An exception handler would cost a transaction id for each row. ctid takes no predicate lock, and created_at selects the partition.
       Only a row that its transaction has updated needs an index. That must not be the one of seq, whose last page all SERIALIZABLE writers
       would lock. A writer can forge the setting, so the owner is checked here too. */
    IF decided[3] = 1 THEN
      IF {is_owner} THEN
        EXECUTE format('UPDATE %s SET seq = DEFAULT WHERE ctid = $1 AND tableoid = $2 AND created_at = $3', outbox::regclass) USING NEW.ctid, TG_RELID, NEW.created_at;
        GET DIAGNOSTICS changed = ROW_COUNT;
        IF changed = 0 THEN
          EXECUTE format('UPDATE %s SET seq = DEFAULT WHERE id = $1 AND seq + 0 = $2', outbox::regclass) USING NEW.id, NEW.seq;
        END IF;
      END IF;
    END IF;
    RETURN NULL;
  END;
END
