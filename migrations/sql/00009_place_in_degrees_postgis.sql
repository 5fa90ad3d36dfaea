-- +goose Up
-- tidegate.place returns the first seven elements of tidegate.previous_place. Bridges of every release can read them.
-- +goose StatementBegin
DO $migration$
BEGIN
    EXECUTE replace($function$
        CREATE OR REPLACE FUNCTION tidegate.place(shape postgis.geometry) RETURNS float8[]
        LANGUAGE plpgsql IMMUTABLE AS $$
        BEGIN
            RETURN (tidegate.previous_place(shape))[1:7];
        END $$
    $function$, 'postgis.', (SELECT quote_ident(nspname) || '.' FROM pg_extension e JOIN pg_namespace n ON n.oid = extnamespace WHERE extname = 'postgis'));
END $migration$;
-- +goose StatementEnd
