{{- if and .Values.monitor.enabled (ne (((.Values.config).source).kind | toString) "poll") }}
{{- include "tidegate.deployment" (dict "root" . "name" (print (include "tidegate.name" $) "-monitor") "replicas" 1 "args" (list "monitor" "\"--monitor-listen=:9465\"")
  "port" 9465 "listen" (print (include "tidegate.name" $) ":9464") "secret" .Values.secret "resources" (include "tidegate.smallResources" .Values.monitor | fromYaml)) }}
{{- end }}
