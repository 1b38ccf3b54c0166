{{- /*
The agent's probes. The defaults are repeated here because `helm upgrade --reuse-values` ignores new ones in values.yaml.
Older images ignore the startup probe's query.
*/}}
{{- define "starling.probes" -}}
{{- $probes := dict
  "startupProbe" (dict "httpGet" (dict "path" "/healthz?started") "periodSeconds" 2 "timeoutSeconds" 10 "failureThreshold" 600)
  "readinessProbe" (dict "httpGet" (dict "path" "/readyz") "periodSeconds" 10 "timeoutSeconds" 10 "failureThreshold" 3)
  "livenessProbe" (dict "httpGet" (dict "path" "/healthz") "periodSeconds" 10 "timeoutSeconds" 10 "failureThreshold" 6)
}}
{{- range $name, $probe := $probes }}
{{- $_ := set $probe.httpGet "port" "health" }}
{{- $_ := mergeOverwrite $probe (get $.Values $name | default dict) }}
{{- end }}
{{- toYaml $probes }}
{{- end }}
