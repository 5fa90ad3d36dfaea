# Without secrets: postgres.url comes from the secret tidegate, whose keys are files in /etc/tidegate-secrets.
source: {name: app, kind: wal}
streams:
  - {name: OUTBOX, replicas: 1} # a single NATS server; 3 needs a cluster of three
outboxes: # remove it if you publish only tables
  - table: public.outbox
nats:
  url: nats://nats:4222
  # creds_file: /etc/tidegate-secrets/nats.creds
