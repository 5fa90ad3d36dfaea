
DECLARE
    w         record;
    created   text;
    changed   text;
    removed   text;
    random_id text;
    missing   text;
BEGIN
    FOR w IN SELECT * FROM tidegate.uncaptured WHERE {waits} AND coalesce(new_row, old_row) IS NOT NULL ORDER BY seq FOR UPDATE LOOP -- a bridge may retry them too
        BEGIN
            {write}
        EXCEPTION WHEN OTHERS THEN -- the others need not wait for it
            UPDATE tidegate.uncaptured SET problem = SQLERRM, tried = true WHERE seq = w.seq;
        END;
    END LOOP;
END
