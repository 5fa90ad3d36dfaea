{{- /*
tidegate.overlay takes a list of two maps, and renders the first with the keys of the second. A null removes its key. Unlike merge, it
takes false and 0 for values.
*/ -}}
{{- define "tidegate.overlay" -}}
{{- $result := first . | deepCopy }}
{{- range $key, $value := last . }}
{{- if kindIs "invalid" $value }}
{{- $_ := unset $result $key }}
{{- else }}
{{- $_ := set $result $key $value }}
{{- end }}
{{- end }}
{{- toYaml $result }}
{{- end }}
