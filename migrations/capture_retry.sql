
-- Writes the events of the first $1 waiting changes, all or none, and returns their number.
DECLARE
    w         record;
    created   text;
    changed   text;
    removed   text;
    random_id text;
    missing   text;
    written   integer := 0;
    tables    oid[] := ARRAY(SELECT tgrelid FROM pg_trigger WHERE tgfoid = to_regprocedure({function}));
BEGIN
    SELECT c.name INTO missing FROM unnest(ARRAY[{names}], ARRAY[{types}]) AS c(name, type)
      JOIN pg_attribute ON attrelid = tables[1] AND attname = c.name WHERE atttypid <> c.type::regtype;
    IF FOUND THEN -- a cast to the former type could change the value
        RAISE EXCEPTION 'the type of column % has changed', missing;
    END IF;
    FOR w IN SELECT * FROM tidegate.uncaptured WHERE relation = ANY (tables) AND (NOT tried OR problem = {moving}) ORDER BY tried, seq LIMIT $1 LOOP
        PERFORM FROM tidegate.uncaptured WHERE seq = w.seq FOR UPDATE NOWAIT; -- fails while another session retries
        CONTINUE WHEN NOT FOUND;
        {write}
        written := written + 1;
    END LOOP;
    RETURN written;
END
