# The HTTP ports have no authentication. Only the monitor, the pod for commands and Prometheus may connect, and the kubelet with its probes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
spec:
  podSelector:
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: [{{ .Release.Name }}, {{ .Release.Name }}-monitor, {{ .Release.Name }}-maintain]}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: {{ .Release.Name }}-monitor}
        - podSelector:
            matchLabels: {app.kubernetes.io/name: {{ .Release.Name }}-exec}
        - namespaceSelector: {}
          podSelector:
            matchLabels: {app.kubernetes.io/name: prometheus}
      ports:
        - {port: metrics}
