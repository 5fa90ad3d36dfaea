# Rendered from deploy/helm/templates/networkpolicy.yaml
# The HTTP ports have no authentication. Only the monitor, the pod for commands and Prometheus may connect, and the kubelet with its probes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: tidegate
spec:
  podSelector:
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: [tidegate, tidegate-monitor, tidegate-maintain, tidegate-deliver-shipping]}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: tidegate-monitor}
        - podSelector:
            matchLabels: {app.kubernetes.io/name: tidegate-exec}
        - namespaceSelector: {}
          podSelector:
            matchLabels: {app.kubernetes.io/name: prometheus}
      ports:
        - {port: metrics}
