-- tidegate.place returns the first seven elements of tidegate.previous_place. Bridges of every release can read them. It does not call
-- that function, so it needs no privilege on it, and does not compute the other elements.
DO $migration$
BEGIN
    EXECUTE replace($function$
        CREATE OR REPLACE FUNCTION tidegate.place(shape postgis.geometry) RETURNS float8[]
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
                    shape := (SELECT postgis.ST_Collect(geom) FROM postgis.ST_Dump(CASE WHEN postgis.GeometryType(shape) ~ 'COLLECTION' -- too deep, it crashes
                        THEN postgis.ST_CollectionHomogenize(shape) ELSE shape END) WHERE NOT postgis.ST_IsEmpty(geom));
                END IF;
                point := postgis.ST_PointOnSurface(shape);
                IF postgis.ST_X(point) BETWEEN xmin AND xmax AND postgis.ST_Y(point) BETWEEN ymin AND ymax THEN
                    place[2:3] := ARRAY[postgis.ST_X(point), postgis.ST_Y(point)];
                END IF;
            EXCEPTION WHEN OTHERS THEN -- the corner stays
            END;
            RETURN place;
        END $$
    $function$, 'postgis.', (SELECT quote_ident(nspname) || '.' FROM pg_extension e JOIN pg_namespace n ON n.oid = extnamespace WHERE extname = 'postgis'));
END $migration$;
