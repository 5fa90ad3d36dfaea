# Rendered from deploy/helm/templates/exec.yaml
# A pod like the bridge's, for tidegate recover and other commands, also while no bridge runs: docs/deploy.md. It is off until you scale it.
# The image has no shell, so status --watch keeps the pod running. It only reads, and outlasts an outage of PostgreSQL or NATS.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tidegate-exec
spec:
  replicas: 0
  selector:
    matchLabels: {app.kubernetes.io/name: tidegate-exec}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tidegate-exec
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      topologySpreadConstraints: # instances run on different nodes if possible
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: tidegate-exec}
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: tidegate
          image: tidegate:local
          args: [status, --watch, --config, /etc/tidegate/tidegate.yaml]
          env:
            - name: TIDEGATE_HTTP_LISTEN
              value: "tidegate:9464"
            - name: TIDEGATE_CONFIG
              value: /etc/tidegate/tidegate.yaml
            - name: TIDEGATE_POSTGRES_URL_FILE
              value: /etc/tidegate-secrets/postgres-url
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 100m
              memory: 192Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: config, mountPath: /etc/tidegate, readOnly: true}
            - {name: secrets, mountPath: /etc/tidegate-secrets, readOnly: true}
            - {name: tmp, mountPath: /tmp} # tidegate verify and replay compare there
      volumes:
        - name: config
          configMap: {name: tidegate}
        - name: secrets
          secret: {secretName: tidegate, defaultMode: 0440}
        - name: tmp
          emptyDir: {}
