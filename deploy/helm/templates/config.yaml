{{- with .Values.config }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}
data:
  tidegate.yaml: |
    {{- include "tidegate.config" . | nindent 4 }}
{{- end }}
