# The defaults of the chart of release 0.6.0.
image: tidegate:local
replicas: 2
secret: tidegate
config:
  source:
    name: app
    kind: wal
  streams:
    - {name: OUTBOX, replicas: 1}
  nats:
    url: nats://nats:4222
monitor:
  enabled: true
maintain:
  enabled: false
  secret: tidegate-maintain
alerts:
  enabled: false
  labels: {}
resources:
  requests: {cpu: 100m, memory: 192Mi}
  limits: {memory: 256Mi}
pod: {}
volumeMounts: []
