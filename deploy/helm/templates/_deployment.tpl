{{- /*
tidegate.deployment renders the Deployment of one command, and the headless service through which its pods are scraped.
It takes a dict: root, name, replicas, args, port, listen (http.listen), secret, resources, for the monitor alertSecret, and for
tidegate deliver consumer: true.
Without a port it renders a pod for kubectl exec: no probes, no service, and commands find the configuration without a flag.

Each pod carries its configuration in an annotation. An upgrade would change or delete a ConfigMap that the old pods still need.
A configuration that is too large for that is in config-versioned.yaml.
*/ -}}
{{- define "tidegate.deployment" -}}
{{- $versioned := include "tidegate.versionedConfigMap" .root -}}
{{- $inPod := and .root.Values.config (not $versioned) (not (include "tidegate.credentials" .root.Values.config)) -}}
{{- $values := .root.Values -}}
{{- $pod := include "tidegate.pod" .root | fromJson -}}
{{- $selector := dict "app.kubernetes.io/name" .name -}}
{{- if hasKey ($values.podLabels | default dict) "app.kubernetes.io/name" }}
{{- fail "podLabels: the chart selects its pods by app.kubernetes.io/name; remove that label, or set fullnameOverride" }}
{{- end }}
{{- range $key, $_ := $values.podAnnotations }}
{{- if and $values.config (has $key (list "checksum/config" "tidegate/config")) }}
{{- fail (print "podAnnotations: the chart has its own annotation " $key "; choose another name") }}
{{- end }}
{{- end }}
{{- if $values.topologySpreadConstraints }}
{{- range $pod.topologySpreadConstraints }}
{{- $_ := set . "labelSelector" (.labelSelector | default (dict "matchLabels" $selector)) }}
{{- end }}
{{- end }}
{{- $extraNames := list }}
{{- range $values.extraEnv }}
{{- if has .name (list "TIDEGATE_CONFIG" "TIDEGATE_HTTP_LISTEN" "TIDEGATE_POSTGRES_URL_FILE") }}
{{- fail (print "extraEnv: the chart sets " .name " itself; remove it") }}
{{- else if has .name (list "TIDEGATE_MONITOR_NOTIFY_URL" "TIDEGATE_MONITOR_PING_URL") }}
{{- fail (print "extraEnv: every pod would get " .name "; put the URL in the secret that monitor.alertSecret names") }}
{{- else if has .name (list "INBOX_NOTIFY_URL" "INBOX_PING_URL") }}
{{- fail (print "extraEnv: the chart sets " .name " itself; put the URL in the key notify-url or ping-url of each consumer's secret") }}
{{- end }}
{{- $extraNames = append $extraNames .name }}
{{- end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .name }}
spec:
  replicas: {{ .replicas }}
  {{- if .port }}
  minReadySeconds: 10
  strategy: # an old pod ends only after a new one has stayed ready
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0}
  {{- end }}
  selector:
    matchLabels: {app.kubernetes.io/name: {{ .name }}}
  template:
    metadata:
      labels:
        {{- include "tidegate.overlay" (list $selector $values.podLabels) | nindent 8 }}
      {{- if or $values.config $values.podAnnotations }}
      annotations:
        {{- range $key, $value := $values.podAnnotations }}
        {{- if kindIs "string" $value }}
        {{ toJson $key }}: {{ toJson $value }}
        {{- end }}
        {{- end }}
        {{- with $values.config }}
        checksum/config: {{ include "tidegate.config" . | sha256sum | quote }}
        {{- if $inPod }}
        tidegate/config: |
          {{- include "tidegate.config" . | nindent 10 }}
        {{- end }}
        {{- end }}
      {{- end }}
    spec:
      automountServiceAccountToken: {{ $pod.automountServiceAccountToken | default false }}
      enableServiceLinks: {{ $pod.enableServiceLinks | default false }}
      {{- if and .consumer (not (hasKey $pod "terminationGracePeriodSeconds")) }}
      terminationGracePeriodSeconds: 45 # a stop completes the requests that are under way, which may take 30 s
      {{- end }}
      {{- if not (hasKey $pod "topologySpreadConstraints") }}
      topologySpreadConstraints: # instances run on different nodes if possible
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: {{ .name }}}
      {{- end }}
      {{- if not (hasKey $pod "securityContext") }}
      securityContext:
        {{- $user := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532 "seccompProfile" (dict "type" "RuntimeDefault") }}
        {{- include "tidegate.overlay" (list $user $values.podSecurityContext) | nindent 8 }}
      {{- end }}
      {{- with omit $pod "containers" "volumes" "automountServiceAccountToken" "enableServiceLinks" }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
        - name: tidegate
          image: {{ include "tidegate.image" .root }}
          {{- if kindIs "map" $values.image }}
          {{- with $values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          {{- end }}
          args: [{{ join ", " .args }}, --config, /etc/tidegate/tidegate.yaml]
          env:
            - name: TIDEGATE_HTTP_LISTEN
              value: {{ .listen | quote }}
            {{- if not .port }}
            - name: TIDEGATE_CONFIG
              value: /etc/tidegate/tidegate.yaml
            {{- else if not (has "TIDEGATE_LOG_FORMAT" $extraNames) }}
            - name: TIDEGATE_LOG_FORMAT
              value: json
            {{- end }}
            - name: TIDEGATE_POSTGRES_URL_FILE
              value: /etc/tidegate-secrets/postgres-url
            {{- with .alertSecret }}
            - name: TIDEGATE_MONITOR_NOTIFY_URL
              valueFrom:
                secretKeyRef: {name: {{ toJson . }}, key: notify-url, optional: true}
            - name: TIDEGATE_MONITOR_PING_URL
              valueFrom:
                secretKeyRef: {name: {{ toJson . }}, key: ping-url, optional: true}
            {{- end }}
            {{- if .consumer }}
            - name: INBOX_NOTIFY_URL
              valueFrom:
                secretKeyRef: {name: {{ .secret }}, key: notify-url, optional: true}
            - name: INBOX_PING_URL
              valueFrom:
                secretKeyRef: {name: {{ .secret }}, key: ping-url, optional: true}
            - name: INBOX_TOKEN
              valueFrom:
                secretKeyRef: {name: {{ .secret }}, key: token, optional: true}
            {{- end }}
            {{- with $values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $values.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- if .port }}
          ports:
            - {name: metrics, containerPort: {{ .port }}}
          # /livez fails only if the process hangs. If a server is down, /readyz fails.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 20
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          {{- end }}
          resources:
            {{- toYaml .resources | nindent 12 }}
          securityContext:
            {{- $limits := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
            {{- include "tidegate.overlay" (list $limits $values.securityContext) | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/tidegate, readOnly: true}
            - {name: secrets, mountPath: /etc/tidegate-secrets, readOnly: true}
            - {name: tmp, mountPath: /tmp} # tidegate verify and replay compare there
            {{- with $values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- range $pod.containers }}
        {{- if eq .name "tidegate" }}{{ fail "pod.containers: the name tidegate is that of the chart's own container; choose another one" }}{{ end }}
        {{- toYaml (list .) | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          {{- if $inPod }}
          downwardAPI:
            items:
              - {path: tidegate.yaml, fieldRef: {fieldPath: "metadata.annotations['tidegate/config']"}}
          {{- else if and .consumer $values.config }}
          configMap: {name: {{ .name }}}
          {{- else }}
          configMap: {name: {{ $versioned | default (include "tidegate.name" .root) }}}
          {{- end }}
        - name: secrets
          secret: {secretName: {{ .secret }}, defaultMode: 0440}
        - name: tmp
          emptyDir: {}
        {{- range $key, $volumes := dict "pod.volumes" $pod.volumes "volumes" $values.volumes }}
        {{- range $volumes }}
        {{- if has .name (list "config" "secrets" "tmp") }}{{ fail (print $key ": the chart has its own volume " .name "; choose another name") }}{{ end }}
        {{- toYaml (list .) | nindent 8 }}
        {{- end }}
        {{- end }}
{{- if .port }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}
  labels: {app.kubernetes.io/name: {{ include "tidegate.name" .root }}} # bridge, monitor and maintenance are scraped as one job
spec:
  clusterIP: None
  publishNotReadyAddresses: true # instances that are not ready are scraped too, and asked by tidegate status
  selector: {app.kubernetes.io/name: {{ .name }}}
  ports:
    - {name: metrics, port: {{ .port }}, targetPort: metrics}
{{- end }}
{{- end }}
