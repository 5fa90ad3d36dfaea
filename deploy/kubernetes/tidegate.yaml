# Without secrets: postgres.url comes from the secret tidegate, whose keys are files in /etc/tidegate-secrets.
source: {name: app, kind: wal}
streams:
  - {name: OUTBOX} # keeps every event unless you set max_age; has three replicas on a cluster of three
outboxes: # remove it if you publish only tables
  - table: public.outbox
nats:
  url: nats://nats:4222
  # creds_file: /etc/tidegate-secrets/nats.creds
