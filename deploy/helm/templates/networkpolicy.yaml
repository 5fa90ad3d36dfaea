{{- $name := include "tidegate.name" . }}
{{- $policy := .Values.networkPolicy | default dict }}
{{- if ne (toString $policy.enabled) "false" }}
# The HTTP ports have no authentication. Only the monitor, the pod for commands and Prometheus may connect, and the kubelet with its probes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
spec:
  podSelector:
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: [{{ $name }}, {{ $name }}-monitor, {{ $name }}-maintain
        {{- range .Values.consumers }}, {{ include "tidegate.consumerName" (list $ .name) }}{{ end }}]}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: {{ $name }}-monitor}
        - podSelector:
            matchLabels: {app.kubernetes.io/name: {{ $name }}-exec}
        {{- if kindIs "invalid" $policy.from }}
        - namespaceSelector: {}
          podSelector:
            matchLabels: {app.kubernetes.io/name: prometheus}
        {{- else if $policy.from }}
        {{- toYaml $policy.from | nindent 8 }}
        {{- end }}
      ports:
        - {port: metrics}
    {{- with $policy.extraIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
