# A pod like the bridge's, for tidegate recover and other commands, also while no bridge runs: docs/deploy.md. It is off until you scale it.
# The image has no shell, so status --watch keeps the pod running. It only reads, and outlasts an outage of PostgreSQL or NATS.
{{- /* kubectl scale takes the field over, and Helm 4 then refuses to set another value. */}}
{{- $name := print (include "tidegate.name" $) "-exec" }}
{{- $replicas := lookup "apps/v1" "Deployment" .Release.Namespace $name | dig "spec" "replicas" 0 }}
{{ include "tidegate.deployment" (dict "root" . "name" $name "replicas" $replicas "args" (list "status" "--watch")
  "listen" (print (include "tidegate.name" $) ":9464") "secret" .Values.secret "resources" .Values.resources) }}
