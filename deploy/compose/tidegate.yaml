# Both kinds of outbox, with the tables of `tidegate migrate up`. Passwords come from the environment.
source: {name: app}
postgres:
  url: postgres://tidegate@postgres:5432/app?sslmode=disable
slot:
  snapshot: publish # rows written before the first start
streams:
  - {name: OUTBOX} # keeps every event; max_age limits that
outboxes:
  - table: public.outbox
    subject: "outbox.{aggregate_type}.{aggregate_id}"
  - table: public.feature_outbox
    kind: feature
    subject: "geo.{collection}.{event_type}.{h3}"
    feature: {table: public.features}
nats:
  url: nats://nats:4222
