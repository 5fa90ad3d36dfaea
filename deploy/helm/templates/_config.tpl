{{- /*
tidegate.config renders tidegate.yaml from .Values.config. Helm has merged the chart's defaults into that, so a default that excludes
other keys is added or removed here.
*/ -}}
{{- define "tidegate.config" -}}
{{- $config := deepCopy . }}
{{- if not (or (hasKey $config "outboxes") $config.tables) }}
{{- $_ := set $config "outboxes" (list (dict "table" "public.outbox")) }}
{{- else if kindIs "invalid" $config.outboxes }}
{{- $_ := unset $config "outboxes" }}
{{- end }}
{{- with $config.nats }}
{{- if and (or .url_file .context) (eq (toString .url) "nats://nats:4222") }}
{{- $_ := unset . "url" }}
{{- end }}
{{- end }}
{{- /* Helm reads on and off as booleans. */}}
{{- with $config.slot }}
{{- if kindIs "bool" .failover }}
{{- $_ := set . "failover" (ternary "on" "off" .failover) }}
{{- end }}
{{- end }}
{{- toYaml $config }}
{{- end }}

{{- /*
tidegate.credentials is not empty if .Values.config holds a password, a token or a URL for alerts. Log collectors copy the annotations
of pods, so such a configuration stays in the ConfigMap.
*/ -}}
{{- define "tidegate.credentials" -}}
{{- if or (.monitor).notify_url (.monitor).ping_url }}true{{ end }}
{{- range $server := list .postgres .nats }}
{{- range $key, $value := $server }}
{{- $inURL := and (hasSuffix "url" $key) (regexMatch "@|password" (toString $value)) }}
{{- if and $value (or $inURL (has $key (list "password" "token"))) }}true{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{- /*
tidegate.versionedConfigMap names the ConfigMap that holds this version of a configuration too large for an annotation. It takes the
root. It is empty for a smaller configuration, and for one with credentials, which must not outlast the release.

Kubernetes allows 256 KiB for all annotations of an object. A quarter is left for those that others add to a pod, and for kubectl apply,
which copies the whole Deployment into one.
*/ -}}
{{- define "tidegate.versionedConfigMap" -}}
{{- with .Values.config }}
{{- $file := include "tidegate.config" . | println }}
{{- $large := gt (len $file) (mul 192 1024) }}
{{- if and $large (not (include "tidegate.credentials" .)) }}
{{- include "tidegate.name" $ }}-config-{{ sha256sum $file | trunc 16 }}
{{- end }}
{{- end }}
{{- end }}
