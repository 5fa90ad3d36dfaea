-- ST_Dump crashes the server on collections that are nested too deeply. Owner, privileges and all other statements of the functions stay.
DO $nested$
DECLARE
    gis        text := (SELECT extnamespace::regnamespace FROM pg_extension WHERE extname = 'postgis');
    definition text;
BEGIN
    FOR definition IN SELECT pg_get_functiondef(oid) FROM pg_proc WHERE {dumps} AND {replaceable} LOOP
        EXECUTE replace(definition, 'ST_Dump(shape)', replace($call$ST_Dump(CASE WHEN postgis.GeometryType(shape) ~ 'COLLECTION' -- too deep, it crashes
                        THEN postgis.ST_CollectionHomogenize(shape) ELSE shape END)$call$, 'postgis.', gis || '.'));
    END LOOP;
END $nested$;
