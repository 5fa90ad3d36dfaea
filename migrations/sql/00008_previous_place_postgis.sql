-- +goose Up
-- tidegate.previous_place returns what the bridge needs to find the cell in which it has announced a geometry. It never raises an error.
--
--   1 to 7   {srid, x, y, xmin, ymin, xmax, ymax}: a point on its surface, and its box. NULL: it has no place.
--   8, 9     Its centroid, unless it is a point.
--   10       The length of its EWKB, followed by that EWKB in numbers of six bytes. Only where the bridge may choose another point.
--
-- The bridge chooses its point in EPSG:4326, so everything but a point is transformed first.
-- +goose StatementBegin
DO $migration$
BEGIN
    EXECUTE replace($function$
        CREATE OR REPLACE FUNCTION tidegate.previous_place(shape postgis.geometry) RETURNS float8[]
        LANGUAGE plpgsql IMMUTABLE STRICT AS $$
        DECLARE
            kind  text := rtrim(postgis.GeometryType(shape), 'M');
            srid  integer := postgis.ST_SRID(shape);
            whole postgis.geometry := shape;
            point postgis.geometry;
            box   postgis.box3d;
            xmin  float8;
            ymin  float8;
            xmax  float8;
            ymax  float8;
            place float8[];
            ewkb  bytea;
        BEGIN
            IF kind <> 'POINT' AND (srid NOT IN (0, 4326) OR kind ~ 'C') THEN -- the names of curves and collections have a C
                BEGIN
                    IF kind IN ('CIRCULARSTRING', 'COMPOUNDCURVE', 'CURVEPOLYGON', 'MULTICURVE', 'MULTISURFACE', 'GEOMETRYCOLLECTION') THEN
                        whole := postgis.ST_CurveToLine(whole);
                    END IF;
                    IF srid <> 0 THEN
                        whole := postgis.ST_Transform(whole, 4326);
                    END IF;
                    box := whole;
                    IF postgis.ST_XMin(box) * 0 + postgis.ST_YMin(box) * 0 + postgis.ST_XMax(box) * 0 + postgis.ST_YMax(box) * 0 = 0 THEN
                        shape := whole;
                        kind := rtrim(postgis.GeometryType(shape), 'M');
                        srid := postgis.ST_SRID(shape);
                    END IF;
                EXCEPTION WHEN OTHERS THEN -- it stays in its own coordinates
                END;
            END IF;
            whole := shape;
            box := shape;
            xmin := postgis.ST_XMin(box);
            ymin := postgis.ST_YMin(box);
            xmax := postgis.ST_XMax(box);
            ymax := postgis.ST_YMax(box);
            IF (xmin * 0 + ymin * 0 + xmax * 0 + ymax * 0 = 0) IS NOT TRUE THEN -- infinity, NaN or NULL
                RETURN NULL;
            END IF;
            place := ARRAY[srid, xmin, ymin, xmin, ymin, xmax, ymax];
            IF kind = 'POINT' THEN
                RETURN place;
            END IF;
            BEGIN
                IF kind NOT IN ('LINESTRING', 'POLYGON', 'MULTIPOLYGON') THEN
                    -- Without empty members: ST_PointOnSurface of points or lines with one crashes the server (GEOS 3.11).
                    shape := (SELECT postgis.ST_Collect(geom) FROM postgis.ST_Dump(shape) WHERE NOT postgis.ST_IsEmpty(geom));
                END IF;
                point := postgis.ST_PointOnSurface(shape);
                IF postgis.ST_X(point) BETWEEN xmin AND xmax AND postgis.ST_Y(point) BETWEEN ymin AND ymax THEN
                    place[2:3] := ARRAY[postgis.ST_X(point), postgis.ST_Y(point)];
                END IF;
                point := postgis.ST_Centroid(shape);
            EXCEPTION WHEN OTHERS THEN
                point := NULL;
            END;
            IF postgis.ST_X(point) * 0 + postgis.ST_Y(point) * 0 = 0 THEN
                place := place || ARRAY[postgis.ST_X(point), postgis.ST_Y(point)];
            ELSE
                place := place || place[2:3];
            END IF;
            -- Only the bridge knows the system of coordinates without an SRID, and how it cuts a shape at the antimeridian or flattens it.
            IF (point IS NULL OR kind !~ '^(MULTI)?(POINT|LINESTRING|POLYGON)$' OR xmax - xmin > 180 OR xmin < -180 OR xmax > 180 OR ymin < -90 OR ymax > 90)
               AND srid IN (0, 4326) AND postgis.ST_MemSize(whole) <= 100000 THEN
                ewkb := postgis.ST_AsEWKB(whole);
                place := place || length(ewkb)::float8 || ARRAY(
                    SELECT ('x' || encode(substr(ewkb, at, 6), 'hex'))::bit(48)::bigint::float8 FROM generate_series(1, length(ewkb), 6) AS at ORDER BY at);
            END IF;
            RETURN place;
        END $$
    $function$, 'postgis.', (SELECT quote_ident(nspname) || '.' FROM pg_extension e JOIN pg_namespace n ON n.oid = extnamespace WHERE extname = 'postgis'));
END $migration$;
-- +goose StatementEnd
