# A pod like the bridge's, for tidegate recover and other commands, also while no bridge runs: docs/deploy.md. It is off until you scale it.
# The image has no shell, so status --watch keeps the pod running. It only reads, and outlasts an outage of PostgreSQL or NATS.
{{ include "tidegate.deployment" (dict "root" . "name" (print .Release.Name "-exec") "replicas" 0 "args" (list "status" "--watch")
  "listen" (print .Release.Name ":9464") "secret" .Values.secret "resources" .Values.resources) }}
