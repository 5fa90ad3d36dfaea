{{- $seen := list }}
{{- range .Values.consumers }}
{{- if has .name $seen }}
{{- fail (print "consumers: " .name " is listed twice; for more instances, set its replicas") }}
{{- end }}
{{- if $seen }}
---
{{- end }}
{{- $seen = append $seen .name }}
{{- $values := omit $.Values "consumers" }}
{{- range $key, $value := include "tidegate.consumerValues" $ | fromJson }}
{{- $_ := set $values $key $value }}
{{- end }}
{{- $name := include "tidegate.consumerName" (list $ .name) }}
{{- $replicas := kindIs "invalid" .replicas | ternary 1 .replicas }}
{{- $resources := .resources | default (dict "requests" (dict "cpu" "50m" "memory" "64Mi") "limits" (dict "memory" "256Mi")) }}
{{ include "tidegate.deployment" (dict "root" (dict "Values" $values "Release" $.Release "Chart" $.Chart) "consumer" true "name" $name "replicas" $replicas
  "args" (list (include "tidegate.consumerArgs" .)) "port" 9464 "listen" ":9464" "secret" (toJson .secret) "resources" $resources) }}
{{- if and $values.config (include "tidegate.credentials" $values.config) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
data:
  tidegate.yaml: |
    {{- include "tidegate.config" $values.config | nindent 4 }}
{{- end }}
{{- end }}
