# Rendered from deploy/helm/templates/monitor.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tidegate-monitor
spec:
  replicas: 1
  minReadySeconds: 10
  strategy: # an old pod ends only after a new one has stayed ready
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0}
  selector:
    matchLabels: {app.kubernetes.io/name: tidegate-monitor}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tidegate-monitor
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      topologySpreadConstraints: # instances run on different nodes if possible
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: tidegate-monitor}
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
          args: [monitor, "--monitor-listen=:9465", --config, /etc/tidegate/tidegate.yaml]
          env:
            - name: TIDEGATE_HTTP_LISTEN
              value: "tidegate:9464"
            - name: TIDEGATE_LOG_FORMAT
              value: json
            - name: TIDEGATE_POSTGRES_URL_FILE
              value: /etc/tidegate-secrets/postgres-url
            - name: TIDEGATE_MONITOR_NOTIFY_URL
              valueFrom:
                secretKeyRef: {name: "tidegate-alerts", key: notify-url, optional: true}
            - name: TIDEGATE_MONITOR_PING_URL
              valueFrom:
                secretKeyRef: {name: "tidegate-alerts", key: ping-url, optional: true}
          ports:
            - {name: metrics, containerPort: 9465}
          # /livez fails only if the process hangs. If a server is down, /readyz fails.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 20
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            limits:
              memory: 128Mi
            requests:
              cpu: 10m
              memory: 64Mi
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
---
apiVersion: v1
kind: Service
metadata:
  name: tidegate-monitor
  labels: {app.kubernetes.io/name: tidegate} # bridge, monitor and maintenance are scraped as one job
spec:
  clusterIP: None
  publishNotReadyAddresses: true # instances that are not ready are scraped too, and asked by tidegate status
  selector: {app.kubernetes.io/name: tidegate-monitor}
  ports:
    - {name: metrics, port: 9465, targetPort: metrics}
