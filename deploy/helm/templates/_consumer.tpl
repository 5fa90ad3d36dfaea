{{- /*
tidegate.consumerName is the name of a consumer's objects. It takes a list of the root and the consumer's name.
Another name would be another consumer. So a name that Kubernetes would refuse for a service is shortened here, and gets a checksum.
*/ -}}
{{- define "tidegate.consumerName" -}}
{{- $name := print (include "tidegate.name" (first .)) "-deliver-" (last .) }}
{{- if regexMatch "^[a-z0-9-]{0,62}[a-z0-9]$" $name }}
{{- $name }}
{{- else }}
{{- regexReplaceAll "[^a-z0-9]+" (lower $name) "-" | trunc 54 | trimSuffix "-" }}-{{ sha256sum $name | trunc 8 }}
{{- end }}
{{- end }}

{{- /* tidegate.consumerArgs takes a consumer, and renders its arguments as the items of a list in one line. */ -}}
{{- define "tidegate.consumerArgs" -}}
{{- $instead := dict "--to" "set the value to" "--token" "put it in the secret's key token" "--listen" "the chart sets it" "--config" "the chart sets it" }}
{{- range list "--inbox-url" "--postgres-url" }}
{{- $_ := set $instead . "put the URL in the secret's key postgres-url" }}
{{- end }}
{{- range $word := .flags }}
{{- $flag := regexFind "^[^=]*" $word }}
{{- with get $instead $flag }}
{{- fail (printf "consumers: remove %s from the flags of %s: %s" $flag $.name .) }}
{{- end }}
{{- if regexMatch "^--(notify|ping)-url=[^@]" $word }}
{{- fail (printf "consumers: remove %s from the flags of %s: put the URL in the secret's key %s" $flag $.name (trimPrefix "--" $flag)) }}
{{- end }}
{{- end }}
{{- print "deliver" }}
{{- range concat (list .name (print "--to=" .to)) (.flags | default list) }}
{{- /* Kubernetes expands $(NAME) in arguments, and $$ to $. */}}
{{- print ", " (replace "$" "$$" . | toJson) }}
{{- end }}
{{- end }}

{{- /*
tidegate.consumerValues takes the root, and renders as JSON the values that replace those of the bridge for a consumer.
It leaves out what is set for the bridge's database: a password there would replace the one in the consumer's URL.
*/ -}}
{{- define "tidegate.consumerValues" -}}
{{- $env := list }}
{{- range .Values.extraEnv }}
{{- if eq .name "INBOX_TOKEN" }}
{{- fail "extraEnv: the chart sets INBOX_TOKEN itself; put the token in the key token of each consumer's secret" }}
{{- else if not (hasPrefix "TIDEGATE_POSTGRES_" .name) }}
{{- $env = append $env . }}
{{- end }}
{{- end }}
{{- $values := dict "extraEnv" $env }}
{{- with .Values.config }}
{{- /* Without outboxes, tidegate.config would add one. */}}
{{- $config := pick . "nats" "log" "http" | merge (dict "outboxes" list) }}
{{- range .streams }}
{{- $_ := set $config "streams" (append ($config.streams | default list) (pick . "name")) }}
{{- end }}
{{- $_ := set $values "config" $config }}
{{- end }}
{{- toJson $values }}
{{- end }}
