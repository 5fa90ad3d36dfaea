{{- if .Values.alerts.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "tidegate.name" $ }}
  labels: {{ merge (dict "app.kubernetes.io/name" (include "tidegate.name" $)) .Values.alerts.labels | toJson }}
spec:
  {{- include "tidegate.rules" $ | nindent 2 }}
{{- end }}
