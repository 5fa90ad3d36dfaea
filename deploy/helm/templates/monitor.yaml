{{- /* monitor.enabled is true by default, so it does not show that a release that polls wants a monitor. */}}
{{- $polls := eq (((.Values.config).source).kind | toString) "poll" }}
{{- $keys := (.Values.config).monitor | default dict }}
{{- $alerts := or .Values.monitor.alertSecret $keys.notify_url $keys.notify_url_file $keys.ping_url $keys.ping_url_file }}
{{- if and .Values.monitor.enabled (or (not $polls) $alerts .Values.monitor.withPolling) }}
{{- include "tidegate.deployment" (dict "root" . "name" (print (include "tidegate.name" $) "-monitor") "replicas" 1 "args" (list "monitor" "\"--monitor-listen=:9465\"")
  "port" 9465 "listen" (print (include "tidegate.name" $) ":9464") "secret" .Values.secret "alertSecret" .Values.monitor.alertSecret
  "resources" (include "tidegate.smallResources" .Values.monitor | fromYaml)) }}
{{- end }}
