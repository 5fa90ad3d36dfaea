created := coalesce(CASE WHEN w.old_row IS NULL THEN w.event_type END, 'created');
            changed := coalesce(w.event_type, 'changed');
            removed := coalesce(CASE WHEN w.new_row IS NULL THEN w.event_type END, 'removed');
            random_id := left(gen_random_uuid()::text, 24);
            SELECT name INTO missing FROM unnest(ARRAY[{names}]) AS name WHERE NOT coalesce(w.new_row, w.old_row) ? name;
            IF FOUND THEN -- it was written while the column had another name
                RAISE EXCEPTION 'it has no column %', missing;
            END IF;
            IF w.problem IS DISTINCT FROM {moving} THEN
                {events};
            ELSIF NOT {remains} THEN
                {events};
            END IF;
            DELETE FROM tidegate.uncaptured WHERE seq = w.seq;
