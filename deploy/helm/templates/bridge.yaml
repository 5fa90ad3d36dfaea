{{- include "tidegate.deployment" (dict "root" . "name" (include "tidegate.name" $) "replicas" .Values.replicas "args" (list "run") "port" 9464
  "listen" ":9464" "secret" .Values.secret "resources" .Values.resources) }}
