/* Runs before an insert, and notes in a setting whether the row needs the deferred trigger. The setting is an array:
   {0: it does not | 1: it does | 2: no further row does, the sequence, the first number that was drawn, how many, the last}. */
BEGIN
  /* A transaction's first row takes one expression, because each is prepared anew in every transaction. With that of the commit, it gives writers 1.8 times the rate. */
  BEGIN
    IF (CASE WHEN {is_named} AND current_setting({drawn}, true) <> '' IS NOT TRUE AND current_setting('{truncating}', true) IS DISTINCT FROM 'on' THEN
      CASE WHEN NEW.seq = currval({sequence}) THEN set_config({drawn}, format('{1,%s,%s,1,%2$s}', {sequence}::oid, NEW.seq), true) END END) IS NOT NULL THEN
      RETURN NEW;
    END IF;
  EXCEPTION WHEN OTHERS THEN
  END;
  DECLARE
    unused text;
    drawn bigint[];
    is_queued boolean;
  BEGIN
    BEGIN
      drawn := coalesce(nullif(current_setting({drawn}, true), '')::bigint[],
        ARRAY[0, pg_get_serial_sequence(coalesce(pg_partition_root(TG_RELID), TG_RELID)::text, 'seq')::regclass::oid::bigint, NULL, 0, NULL]);
      IF pg_typeof(NEW.seq) NOT IN ('bigint', 'integer') THEN
        drawn[1] := 0;
      /* A row that has brought its own seq, as in a restore, keeps it. currval fails if the session has drawn none.
         The events of a TRUNCATE hold its lock already, and a pending trigger would break a TRUNCATE of the outbox. */
      ELSIF NEW.seq <> currval(drawn[2]) OR drawn[4] = 0 AND current_setting('{truncating}', true) = 'on' THEN
        drawn[1] := 0;
      ELSE
        /* An earlier row's trigger can deal with all further rows. But that row may have met ON CONFLICT, and have no trigger. */
        IF drawn[4] & 7 = 7 THEN
          IF {may_search} AND {is_owner} THEN
            is_queued := EXISTS (SELECT FROM ONLY {table} AS t WHERE t.seq = drawn[5]);
          END IF;
        END IF;
        drawn := ARRAY[CASE WHEN is_queued THEN 2 ELSE 1 END, drawn[2], coalesce(drawn[3], NEW.seq), drawn[4] + 1, NEW.seq];
      END IF;
    EXCEPTION WHEN OTHERS THEN
      drawn[1] := 0;
    END;
    unused := set_config({drawn}, drawn::text, true);
    RETURN NEW;
  END;
END
