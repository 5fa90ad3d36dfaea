{{- /*
This is a hook because Helm leaves the hooks of earlier revisions in place, and old pods need theirs. With "helm.sh/resource-policy: keep"
instead, helm rollback can fail on the ConfigMap that was kept.
*/ -}}
{{- with include "tidegate.versionedConfigMap" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ . }}
  labels: {app.kubernetes.io/name: {{ include "tidegate.name" $ }}-config}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
immutable: true
data:
  tidegate.yaml: |
    {{- include "tidegate.config" $.Values.config | nindent 4 }}
{{- end }}
