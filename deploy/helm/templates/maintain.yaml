{{- if .Values.maintain.enabled }}
{{- include "tidegate.deployment" (dict "root" . "name" (print (include "tidegate.name" $) "-maintain") "replicas" 1 "args" (list "maintain" "--every=1h") "port" 9464
  "listen" ":9464" "secret" .Values.maintain.secret "resources" (include "tidegate.smallResources" .Values.maintain | fromYaml)) }}
{{- end }}
