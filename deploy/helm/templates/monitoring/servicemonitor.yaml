{{- if .Values.alerts.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "tidegate.name" $ }}
  labels: {{ merge (dict "app.kubernetes.io/name" (include "tidegate.name" $)) .Values.alerts.labels | toJson }}
spec:
  jobLabel: app.kubernetes.io/name # one job, so that each alert is raised once
  selector:
    matchLabels: {app.kubernetes.io/name: {{ include "tidegate.name" $ }}}
  endpoints:
    - {port: metrics, path: /metrics, interval: 15s}
{{- end }}
