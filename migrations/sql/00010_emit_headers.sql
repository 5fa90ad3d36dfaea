-- +goose Up
-- tidegate.emit also measures its headers as JSON, in which the bridge reads them. Its owner, privileges and other statements stay.
-- The notice has the code for "table exists already", like those of the other migrations.
-- +goose StatementBegin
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
