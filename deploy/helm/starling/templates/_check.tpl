{{- /* Fails on a configuration that nodes would reject for a reason that values.schema.json cannot express. */}}
{{- define "starling.checkConfig" -}}
{{- $config := include "starling.config" . | fromYaml }}
{{- if and (hasKey $config "disable-default-endpoint") (hasKey $config "disable-default-registry-endpoint") }}
{{- fail "config: disable-default-endpoint is an alias of disable-default-registry-endpoint; remove one of them" }}
{{- end }}
{{- if and (or $config.trust.authority $config.trust.kubelet) (gt (len $config.trust) 1) }}
{{- fail (printf "config.trust: the keys %s exclude one another; use the chart's trust values" (keys $config.trust | sortAlpha | join ", ")) }}
{{- end }}
{{- if and $config.trust.kubelet (contains "-eks-" .Capabilities.KubeVersion.Version) (not (.Values.trust.kubelet | default dict).clientCert) }}
{{- fail "trust.certificates=kubelet does not work on EKS, whose kubelets authenticate with tokens and have no client certificate; set it to self-issued" }}
{{- end }}
{{- range $key := list "server" "token" "tokenFile" "embedded-registry" "supervisor-metrics" }}
{{- if and (get $config $key) (or $config.trust.authority $config.trust.kubelet) }}
{{- fail (printf "config.%s needs Starling servers, which the chart does not run; remove it" $key) }}
{{- end }}
{{- end }}
{{- $used := omit .Values.ports "boot" }}
{{- if .Values.bootEntry }}{{ $_ := set $used "boot" (include "starling.bootPort" . | int) }}{{ end }}
{{- $ports := values $used | compact | toStrings }}
{{- if ne (len $ports) (len (uniq $ports)) }}
{{- fail (printf "ports: each port must be different, but they are %s" (toJson $used)) }}
{{- end }}
{{- /* Go's regular expressions have the same limits as the node's: no look-around and no back-references. */}}
{{- range $config.excludeReferences }}
{{- if not (or (contains "${" .) (regexMatch (printf "^|%s" (regexReplaceAll `\\u([0-9a-fA-F]{4})` . `\x{$1}`)) "")) }}
{{- fail (printf "excludeReferences: %q is not a supported regular expression" .) }}
{{- end }}
{{- end }}
{{- end }}
