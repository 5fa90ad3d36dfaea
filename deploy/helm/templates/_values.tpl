{{- /*
These templates take the root, unless they say otherwise.
helm upgrade --reuse-values uses the defaults of the former chart, so a value that it lacked may be absent.
*/ -}}

{{- /* tidegate.name is the name of the bridge's objects, and the beginning of all other names. */ -}}
{{- define "tidegate.name" -}}
{{- .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{- /* tidegate.image is the image's reference. The value image is either that, or its parts. */ -}}
{{- define "tidegate.image" -}}
{{- $image := required "image: set it to a reference, or set image.repository" .Values.image }}
{{- if kindIs "string" $image }}
{{- $image }}
{{- else }}
{{- required "image.repository: set it too, or set image to a whole reference" $image.repository }}
{{- if $image.digest }}
{{- print "@" $image.digest }}
{{- else if kindIs "float64" $image.tag }}
{{- fail "image.tag: Helm has read it as a number, which can change it; put it in quotes, or use --set-string" }}
{{- else if or (kindIs "invalid" $image.tag) (eq (toString $image.tag) "") }}
{{- print ":" (.Chart.AppVersion | default "local" | replace "+" "_") }}
{{- else }}
{{- print ":" $image.tag }}
{{- end }}
{{- end }}
{{- end }}

{{- /* tidegate.serviceAccount is the name of the pods' service account. It is empty for that of the namespace. */ -}}
{{- define "tidegate.serviceAccount" -}}
{{- with .Values.serviceAccount }}
{{- .name | default (ternary (include "tidegate.name" $) "" (not (empty .create))) }}
{{- end }}
{{- end }}

{{- /* tidegate.pod is the value pod as JSON, with the fields that have a value of their own. */ -}}
{{- define "tidegate.pod" -}}
{{- $pod := .Values.pod | default dict | deepCopy }}
{{- $fields := dict "serviceAccountName" (include "tidegate.serviceAccount" .) }}
{{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" "priorityClassName" }}
{{- $_ := set $fields $field (index $.Values $field) }}
{{- end }}
{{- range $field, $value := $fields }}
{{- if $value }}
{{- $other := index $pod $field }}
{{- if and $other (ne (toJson $other) (toJson $value)) }}
{{- fail (printf "pod.%s and %s differ: remove one of them" $field (replace "serviceAccountName" "serviceAccount" $field)) }}
{{- end }}
{{- $_ := set $pod $field $value }}
{{- end }}
{{- end }}
{{- if and .Values.podSecurityContext (hasKey $pod "securityContext") }}
{{- fail "pod.securityContext and podSecurityContext are both set: remove one of them" }}
{{- end }}
{{- toJson $pod }}
{{- end }}

{{- /* tidegate.smallResources takes the value monitor or maintain, and renders its resources. */ -}}
{{- define "tidegate.smallResources" -}}
{{- .resources | default (dict "requests" (dict "cpu" "10m" "memory" "64Mi") "limits" (dict "memory" "128Mi")) | toYaml }}
{{- end }}
