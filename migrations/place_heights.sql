-- ST_Transform loses a position whose height is not finite. Owner, privileges and all other statements of the functions stay.
DO $heights$
DECLARE
    gis        text := (SELECT extnamespace::regnamespace FROM pg_extension WHERE extname = 'postgis');
    definition text;
BEGIN
    FOR definition IN SELECT pg_get_functiondef(oid) FROM pg_proc WHERE {loses} AND {replaceable} LOOP
        EXECUTE replace(definition, 'ST_Transform(whole, 4326)', replace($call$ST_Transform({known}, 4326)$call$, 'postgis.', gis || '.'));
    END LOOP;
END $heights$;
