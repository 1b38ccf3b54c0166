{{- /*
Identifies the settings, so that "kubectl starling status" can find the nodes that have not loaded them yet. It is visible outside
the Secret, so it does not depend on credentials.
*/}}
{{- define "starling.configRevision" -}}
{{- $registries := include "starling.registries" . | fromYaml }}
{{- range $registries.configs }}{{ if kindIs "map" . }}{{ $_ := unset . "auth" }}{{ end }}{{ end }}
{{- $settings := list (include "starling.config" . | fromYaml) $registries | toJson }}
{{- regexReplaceAll `//[^/"]*@` $settings "//" | sha256sum | trunc 12 }}
{{- end }}
