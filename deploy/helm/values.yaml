# The defaults work with a single NATS server that asks for no credentials, at nats://nats:4222. Make the secret first:
#   kubectl create secret generic tidegate --from-file=postgres-url
#   helm install tidegate deploy/helm --set image.repository=REGISTRY/tidegate --set-string image.tag=TAG
# postgres-url is a file with one line: postgres://tidegate:PASSWORD@HOST:5432/app?sslmode=verify-full

# Built from deploy/Dockerfile. In place of these keys, image can be a whole reference, such as REGISTRY/tidegate:TAG.
image:
  repository: tidegate
  tag: "" # empty: the version of a released chart, or else local
  digest: "" # sha256:..., used in place of the tag
  pullPolicy: "" # empty: the default of Kubernetes

# Replaces the release's name in the names of all objects. Set it in a parent chart whose own objects are named like the release.
fullnameOverride: ""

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
    kind: wal # poll: no slot is needed. See also monitor.withPolling
  streams:
    - {name: OUTBOX} # keeps every event unless you set max_age; has three replicas on a cluster of three
  nats:
    url: nats://nats:4222 # left out if you set url_file or context
    # creds_file: /etc/tidegate-secrets/nats.creds

# Reports the WAL that slots retain, and sends alerts, also while no bridge runs.
monitor:
  enabled: true
  alertSecret: "" # an existing secret: notify-url for a chat, ping-url for an uptime checker, or both
  withPolling: false # with polling, the monitor runs only if this is true, or if it is to send alerts
  resources: {} # empty: requests 10m CPU and 64Mi, and is limited to 128Mi

# Deletes published rows every hour. Set config.retention.keep too. Its secret has the URL of the role that may delete.
maintain:
  enabled: false
  secret: tidegate-maintain
  resources: {} # empty: requests 10m CPU and 64Mi, and is limited to 128Mi

# Each consumer is a Deployment of tidegate deliver, which posts events to an application. README.md has more. For example:
#   - name: shipping # under a new name, every event is sent again
#     to: http://shipping:8080/events
#     secret: tidegate-shipping # an existing secret: postgres-url for the application's database. Optional: token, notify-url, ping-url
#     flags: [--create-tables, --subjects=outbox.order.*] # optional
#     replicas: 1 # optional. Further instances stand by, or share --partitions
#     resources: {} # optional. Empty: requests 50m CPU and 64Mi, and is limited to 256Mi
consumers: []

# Metrics and alerts for the Prometheus operator. Some installations select them by label, such as {release: kube-prometheus-stack}.
alerts:
  enabled: false
  labels: {} # of the ServiceMonitor and the PrometheusRule
  disabled: {} # such as {TidegateRowsParked: true}
  thresholds: {} # by their names in docs/alerts.md, such as {walWithoutLimitGiB: 50, walUsedCritical: 0.9}

# The HTTP ports have no authentication. The policy always admits the monitor and the pod for commands.
networkPolicy:
  enabled: true
  # Who else may connect to the HTTP ports. null: pods labelled app.kubernetes.io/name: prometheus, in any namespace. For example:
  #   from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  from: null
  extraIngress: [] # more rules, such as one for the port of a sidecar

# Lets only one bridge be evicted at a time.
podDisruptionBudget:
  enabled: true

# Of the bridge, and of the pod for commands. The memory is publish.max_in_flight_bytes and what the process needs in addition.
# A recovery writes about 200 bytes for each stored message to the node's disk. requests.ephemeral-storage reserves that.
resources:
  requests: {cpu: 100m, memory: 192Mi}
  limits: {memory: 256Mi}

# The values below apply to every pod: the bridges, the monitor, maintenance, the consumers and the pod for commands.

imagePullSecrets: [] # such as [{name: registry}]
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""

# Empty: different nodes if possible. A constraint without a labelSelector counts the pods of its own Deployment.
topologySpreadConstraints: []

# tidegate does not use the Kubernetes API. An account can give a sidecar its identity in the cloud.
serviceAccount:
  create: false
  name: "" # empty: named like the release if it is created, or else the namespace's default account
  annotations: {}

# Each key that you set replaces that of the chart, and null removes it. On OpenShift: {runAsUser: null, runAsGroup: null, fsGroup: null}.
# The chart's: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
podSecurityContext: null

# The same for tidegate's container. The chart's: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
securityContext: null

# More entries of env and envFrom in tidegate's container.
extraEnv: []
extraEnvFrom: []

# More volumes, and their mounts in tidegate's container, such as the volume to which a sidecar writes tokens.
volumes: []
volumeMounts: []

# Any other fields of the pod's spec. containers and volumes are added to the chart's own. Other fields replace those of the chart.
pod: {}
