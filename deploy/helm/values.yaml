# The defaults work with a single NATS server that asks for no credentials, at nats://nats:4222. Make the secret first:
#   kubectl create secret generic tidegate --from-file=postgres-url
#   helm install tidegate deploy/helm --set image=REGISTRY/tidegate:TAG
# postgres-url is a file with one line: postgres://tidegate:PASSWORD@HOST:5432/app?sslmode=verify-full

# Built from deploy/Dockerfile.
image: tidegate:local

# With a slot one instance publishes and the others stand by. With polling all publish.
replicas: 2

# An existing secret. Its key postgres-url is postgres.url. Every key is a file in /etc/tidegate-secrets.
secret: tidegate

# tidegate.yaml: docs/configuration.md. A change starts new pods. null: an existing ConfigMap, named like the release.
# Keep passwords and tokens in the secret: only then do old pods keep their own configuration during an upgrade.
# Helm adds the keys below to yours. Set one to null to remove it. Without outboxes and tables, the outbox is public.outbox.
config:
  source:
    name: app
    kind: wal # poll: no slot is needed, and no monitor runs
  streams:
    - {name: OUTBOX, replicas: 1} # a single NATS server; 3 needs a cluster of three
  nats:
    url: nats://nats:4222 # left out if you set url_file or context
    # creds_file: /etc/tidegate-secrets/nats.creds

# Reports the WAL that slots retain, also while no bridge runs.
monitor:
  enabled: true

# Deletes published rows every hour. Set config.retention.keep too. Its secret has the URL of the role that may delete.
maintain:
  enabled: false
  secret: tidegate-maintain

# Metrics and alerts for the Prometheus operator. Some installations select them by label, such as {release: kube-prometheus-stack}.
alerts:
  enabled: false
  labels: {}

# Of the bridge, and of the pod for commands. The memory is publish.max_in_flight_bytes and what the process needs in addition.
resources:
  requests: {cpu: 100m, memory: 192Mi}
  limits: {memory: 256Mi}

# More fields of every pod's spec, such as imagePullSecrets, nodeSelector or tolerations. containers and volumes are added to the chart's own.
pod: {}

# More mounts of tidegate's container, such as the volume to which a sidecar writes tokens.
volumeMounts: []
