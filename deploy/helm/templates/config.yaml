{{- with .Values.config }}
{{- $size := include "tidegate.config" . | println | len }}
{{- $limit := mul 1024 1024 }}
{{- if gt $size $limit }}
{{- $fault := printf "config: tidegate.yaml would have %d bytes, but a ConfigMap and tidegate accept at most %d" $size $limit }}
{{- fail (print $fault "; divide the tables among several releases, each with its own source.name, slot.name and slot.publication") }}
{{- end }}
# Pods with the annotation tidegate/config do not read this copy.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "tidegate.name" $ }}
data:
  tidegate.yaml: |
    {{- include "tidegate.config" . | nindent 4 }}
{{- end }}
