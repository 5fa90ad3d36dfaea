{{/* The rule file, with alerts.thresholds and without alerts.disabled. It is edited as text, which keeps its comments. */}}
{{- define "tidegate.rules" }}
  {{- $rules := .Files.Get "tidegate.rules.yml" }}

  {{- range $name, $value := .Values.alerts.thresholds }}
    {{- $number := printf "(?m)[0-9.]+( # %s)$" (regexQuoteMeta $name) }}
    {{- if not (regexMatch $number $rules) }}
      {{- $known := regexFindAll "(?m)[0-9] # \\w+$" $rules -1 | join " " }}
      {{- $known = regexReplaceAll "[0-9] # " $known "" | splitList " " | uniq | join ", " }}
      {{- fail (printf "alerts.thresholds: there is no threshold %s. Use one of: %s" $name $known) }}
    {{- end }}
    {{- if not (kindIs "invalid" $value) }}
      {{- $rules = regexReplaceAll $number $rules (printf "%v${1}" $value) }}
    {{- end }}
  {{- end }}

  {{- range $name, $disabled := .Values.alerts.disabled }}
    {{- $alert := printf "(?m)^( {6}#.*\\n)* {6}- alert: %s\\n( {8}.*\\n)+" (regexQuoteMeta $name) }}
    {{- if not (regexMatch $alert $rules) }}
      {{- fail (printf "alerts.disabled: there is no alert %s. docs/alerts.md lists them" $name) }}
    {{- end }}
    {{- if $disabled }}
      {{- $rules = regexReplaceAll $alert $rules "" }}
    {{- end }}
  {{- end }}

  {{- $rules }}
{{- end }}
