-- Every role that may call tidegate.place may also call its successor, regardless of the default privileges.
DO $$
DECLARE
    callers oid[] := (SELECT array_agg(grantee) FROM pg_proc, aclexplode(coalesce(proacl, acldefault('f', proowner)))
                       WHERE oid = to_regproc('tidegate.place'));
    caller  oid;
BEGIN
    IF callers IS NOT NULL THEN
        REVOKE ALL ON FUNCTION tidegate.previous_place FROM PUBLIC;
        FOREACH caller IN ARRAY callers LOOP
            EXECUTE 'GRANT EXECUTE ON FUNCTION tidegate.previous_place TO ' || coalesce(nullif(caller, 0)::regrole::text, 'PUBLIC');
        END LOOP;
    END IF;
END $$;
