{{- define "starling.name" -}}
{{- .Release.Name | trunc 50 | trimSuffix "-" -}}
{{- end }}

{{- define "starling.namespace" -}}
{{- .Values.namespaceOverride | default .Release.Namespace -}}
{{- end }}

{{- define "starling.selector" -}}
app.kubernetes.io/name: starling
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "starling.labels" -}}
{{ include "starling.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "starling.image" -}}
{{- $image := .Values.image }}
{{- $repository := required "image.repository is required: build the image from the Dockerfile, push it to your registry and set its repository here" $image.repository }}
{{- if $image.digest }}{{ $repository }}@{{ $image.digest }}{{ else }}{{ $repository }}:{{ $image.tag | default .Chart.AppVersion }}{{ end }}
{{- end }}

{{- define "starling.authority" -}}
{{- .Values.trust.existingSecret | default "starling-authority" -}}
{{- end }}

{{- /* The key of the startup taint, or nothing if the feature is disabled. */}}
{{- define "starling.startupTaint" -}}
{{- with .Values.startupTaint }}{{ kindIs "string" . | ternary . "startup-taint.cluster-autoscaler.kubernetes.io/starling" }}{{ end }}
{{- end }}

{{- /* The config.yaml of every node. Keys in .Values.config take precedence. */}}
{{- define "starling.config" -}}
{{- $containerd := .Values.containerd }}
{{- $own := dict
  "node" (dict "name" "${NODE_NAME}" "zone" "${NODE_ZONE:-}")
  "dataDir" .Values.dataDir
  "registries" "/etc/starling/registries.yaml"
  "certsDir" $containerd.certsDir
  "manageHosts" $containerd.manageHosts
  "removeHostsAtStop" $containerd.manageHosts
  "registry" (dict "listen" (printf "*:%v" .Values.ports.registry))
  "p2p" (dict "listen" (printf "*:%v" .Values.ports.p2p) "advertise" "${NODE_IP}")
  "bootstrap" (list (printf "%s-nodes.%s.svc:%v" (include "starling.name" .) (include "starling.namespace" .) .Values.ports.p2p))
  "store" (dict "type" "containerd" "socket" $containerd.socket "contentPath" $containerd.contentPath "namespaces" $containerd.namespaces)
  "trust" (dict "authority" "/etc/starling-authority")
  "health" (dict "listen" (printf "*:%v" .Values.ports.health) "metrics" true)
  "excludeReferences" .Values.excludeReferences
  "resolveTags" .Values.resolveTags
}}
{{- with .Values.private }}
{{- $_ := set $own "private" . }}
{{- end }}
{{- with .Values.ports.plain }}
{{- $_ := set $own.registry "plainListen" (printf "127.0.0.1:%v" .) }}
{{- end }}
{{- if .Values.lazyPulls }}
{{- $_ := set $own "transfer" (dict "lazyPulls" true) }}
{{- end }}
{{- toYaml (mergeOverwrite $own (deepCopy .Values.config)) }}
{{- end }}

{{- /* Helm merges maps, so a default of "*" in values.yaml would remain beside the user's registries. Older values files set it to null. */}}
{{- define "starling.registries" -}}
{{- $mirrors := .Values.mirrors | default dict }}
{{- if kindIs "invalid" (get $mirrors "*") }}{{ $mirrors = omit $mirrors "*" }}{{ end }}
{{- if and (kindIs "map" .Values.mirrors) (not .Values.mirrors) }}{{ $mirrors = dict "*" dict }}{{ end }}
{{- toYaml (dict "mirrors" $mirrors "configs" .Values.registryConfigs) }}
{{- end }}

{{- /* A checksum of the keys that a node reads only at startup, so that changing one restarts the pods. */}}
{{- define "starling.startChecksum" -}}
{{- $config := include "starling.config" . | fromYaml }}
{{- $keys := pick $config "node" "dataDir" "ops" "health" "log" "metrics" "shutdownGrace" "server" "token" "tokenFile" }}
{{- dict "keys" $keys "authority" $config.trust.authority | toJson | sha256sum }}
{{- end }}

{{- /* A shell command that removes Starling's hosts.toml files, restores the original ones and deletes the keys. */}}
{{- define "starling.cleanup" -}}
for f in $(grep -ls '^# Written by starling' {{ .Values.containerd.certsDir }}/*/hosts.toml); do mv "$f.kept-by-starling" "$f" 2>/dev/null || { rm "$f"; rmdir "${f%/*}" 2>/dev/null; }; done; rm -f {{ .Values.containerd.certsDir }}/.starling.*.pem; rm -r {{ .Values.dataDir }}/issued*
{{- end }}
