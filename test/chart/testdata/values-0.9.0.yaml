# The defaults of the chart of release 0.9.0.
image:
  repository: tidegate
  tag: ""
  digest: ""
  pullPolicy: ""
fullnameOverride: ""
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
  alertSecret: ""
  withPolling: false
  resources: {}
maintain:
  enabled: false
  secret: tidegate-maintain
  resources: {}
consumers: []
alerts:
  enabled: false
  labels: {}
  disabled: {}
  thresholds: {}
networkPolicy:
  enabled: true
  from: null
  extraIngress: []
podDisruptionBudget:
  enabled: true
resources:
  requests: {cpu: 100m, memory: 192Mi}
  limits: {memory: 256Mi}
imagePullSecrets: []
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
topologySpreadConstraints: []
serviceAccount:
  create: false
  name: ""
  annotations: {}
podSecurityContext: null
securityContext: null
extraEnv: []
extraEnvFrom: []
volumes: []
volumeMounts: []
pod: {}
