{{- with .Values.serviceAccount }}
{{- if .create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "tidegate.serviceAccount" $ | quote }}
  {{- with .annotations }}
  annotations:
    {{- include "tidegate.overlay" (list dict .) | nindent 4 }}
  {{- end }}
{{- else if .annotations }}
{{- fail "serviceAccount.annotations: the chart does not change an existing account; set serviceAccount.create to true, or remove them" }}
{{- end }}
{{- end }}
