-- Stands in for an application: every second it places an order, and marks on the map where it is to be delivered. It needs psql.
WITH address AS (
    INSERT INTO features (geom) VALUES (ST_Point(13.2 + random() * 0.4, 52.4 + random() * 0.2, 4326)) RETURNING id, version
), announced AS (
    INSERT INTO feature_outbox (feature_id, feature_version, event_type) SELECT id, version, 'created' FROM address
)
SELECT format('order %s placed, event %s', id, tidegate.emit('order', id::text, 'OrderPlaced', jsonb_build_object('cents', (random() * 10000)::int))) FROM address
\watch 1
