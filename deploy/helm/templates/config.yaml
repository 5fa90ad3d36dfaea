{{- with .Values.config }}
# Pods with the annotation tidegate/config do not read this copy.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}
data:
  tidegate.yaml: |
    {{- include "tidegate.config" . | nindent 4 }}
{{- end }}
