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

{{- /* Not empty if the nodes use their kubelets' certificates. */}}
{{- define "starling.usesKubelet" -}}
{{- if eq (.Values.trust.certificates | default "") "kubelet" }}true{{ end }}
{{- end }}

{{- /* The name of the Secret with the cluster's keys. */}}
{{- define "starling.authority" -}}
{{- .Values.trust.existingSecret | default (include "starling.usesKubelet" . | empty | ternary "starling-authority" "starling-psk") -}}
{{- end }}

{{- /* The kubelet's files. The defaults are here because `helm upgrade --reuse-values` ignores new ones in values.yaml. */}}
{{- define "starling.kubeletFiles" -}}
{{- $ca := "/etc/kubernetes/pki/ca.crt" }}
{{- $serving := "/var/lib/kubelet/pki/kubelet-server-current.pem" }}
{{- $client := "/var/lib/kubelet/pki/kubelet-client-current.pem" }}
{{- $files := dict "serverCa" $ca "clientCa" $ca "servingCert" $serving "servingKey" $serving "clientCert" $client "clientKey" $client }}
{{- toYaml (mergeOverwrite $files (omit (.Values.trust.kubelet | default dict) "loopback")) }}
{{- end }}

{{- /*
The host paths that contain the kubelet's files, with their types. Certificates are mounted by directory, because a renewal
replaces the file. A CA elsewhere is mounted alone, because on a control plane node its key is next to it.
*/}}
{{- define "starling.kubeletMounts" -}}
{{- $mounts := dict }}
{{- if include "starling.usesKubelet" . }}
{{- $files := include "starling.kubeletFiles" . | fromYaml }}
{{- range omit $files "serverCa" "clientCa" }}{{ $_ := set $mounts (dir .) "Directory" }}{{ end }}
{{- range pick $files "serverCa" "clientCa" }}{{ if not (hasKey $mounts (dir .)) }}{{ $_ := set $mounts . "File" }}{{ end }}{{ end }}
{{- end }}
{{- toYaml $mounts }}
{{- end }}

{{- /* The key of the startup taint, or nothing if the feature is disabled. */}}
{{- define "starling.startupTaint" -}}
{{- with .Values.startupTaint }}{{ kindIs "string" . | ternary . "startup-taint.cluster-autoscaler.kubernetes.io/starling" }}{{ end }}
{{- end }}

{{- /* Not empty if the pods read the zone from their Node. A startup taint implies new nodes, whose label may come late. */}}
{{- define "starling.zoneFromNode" -}}
{{- if or .Values.zoneFromNode (and .Values.startupTaint .Values.zoneLabel) }}true{{ end }}
{{- end }}

{{- define "starling.listsPods" -}}
{{- include "starling.identifiesUsers" . }}
{{- if include "starling.config" . | fromYaml | dig "prefetch" "enabled" false }}true{{ end }}
{{- end }}

{{- define "starling.identifiesUsers" -}}
{{- if eq (include "starling.config" . | fromYaml | dig "public" "duringOutage" false | toString) "namespaces" }}true{{ end }}
{{- end }}

{{- /* The status of the running DaemonSet. It is empty in an installation and in `helm template`. */}}
{{- define "starling.runningStatus" -}}
{{- lookup "apps/v1" "DaemonSet" (include "starling.namespace" .) (include "starling.name" .) | dig "status" dict | toYaml }}
{{- end }}

{{- /* A dead node counts as unavailable, so a percentage that rounds to one pod would let it stop every upgrade. */}}
{{- define "starling.updateStrategy" -}}
{{- $strategy := deepCopy (.Values.updateStrategy | default dict) }}
{{- $rolling := $strategy.rollingUpdate | default dict }}
{{- if and (ne (toString $strategy.type) "OnDelete") (not (hasKey $rolling "maxUnavailable")) }}
{{- $nodes := int (include "starling.runningStatus" . | fromYaml).desiredNumberScheduled }}
{{- $_ := set $strategy "rollingUpdate" (set $rolling "maxUnavailable" (gt $nodes 20 | ternary "10%" 2)) }}
{{- end }}
{{- toYaml $strategy }}
{{- end }}

{{- define "starling.tolerations" -}}
{{- $tolerations := .Values.tolerations | default list }}
{{- with include "starling.startupTaint" . }}{{ $tolerations = append $tolerations (dict "key" . "operator" "Exists") }}{{ end }}
{{- toYaml $tolerations }}
{{- end }}

{{- /*
The config.yaml of every node. Keys in .Values.config take precedence. It leaves no key of the access and tag rules to the program's
default, because the nodes of two versions read it during a rollout, and must agree.
*/}}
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
  "bootstrap" (list (printf "%s-nodes:%v" (include "starling.name" .) .Values.ports.p2p))
  "store" (dict "type" "containerd" "socket" $containerd.socket "contentPath" $containerd.contentPath "namespaces" $containerd.namespaces)
  "trust" (dict "authority" "/etc/starling-authority")
  "health" (dict "listen" (printf "*:%v" .Values.ports.health) "metrics" true)
  "excludeReferences" .Values.excludeReferences
  "private" (include "starling.isUnset" .Values.private | empty | ternary .Values.private "credentials")
  "resolveTags" (include "starling.isUnset" .Values.resolveTags | empty | ternary .Values.resolveTags "current")
  "public" (.Values.public | default dict)
  "keepUsed" (.Values.keepUsed | default (dict "enabled" false))
}}
{{- if include "starling.usesKubelet" . }}
{{- $files := set (include "starling.kubeletFiles" . | fromYaml) "psk" "/etc/starling-authority/psk" }}
{{- $_ := set $own "trust" (dict "kubelet" $files) }}
{{- /* Containerd connects to the listen address, which must be in the certificate. Brackets suit both IP versions. */}}
{{- if not (.Values.trust.kubelet | default dict).loopback }}
{{- $_ := set $own.registry "listen" (printf "[${NODE_IP}]:%v" .Values.ports.registry) }}
{{- end }}
{{- end }}
{{- if (.Values.prefetch | default dict).enabled }}
{{- $_ := set $own "prefetch" (deepCopy .Values.prefetch) }}
{{- end }}
{{- if .Values.externalIP }}
{{- /* The two addresses may be equal, and a node rejects identical entries, so only one has the port. */}}
{{- $_ := set $own.p2p "advertise" (list "${NODE_IP}" (printf "[${NODE_EXTERNAL_IP}]:%v" .Values.ports.p2p)) }}
{{- end }}
{{- with .Values.ports.plain }}
{{- $_ := set $own.registry "plainListen" (printf "127.0.0.1:%v" .) }}
{{- end }}
{{- if .Values.bootEntry }}
{{- $_ := set $own "boot" (dict "port" (include "starling.bootPort" . | int) "dir" "/etc/starling-boot") }}
{{- end }}
{{- if .Values.retainLayers }}
{{- $_ := set $own "retainLayers" true }}
{{- end }}
{{- if .Values.lazyPulls }}
{{- $_ := set $own "transfer" (dict "lazyPulls" true) }}
{{- end }}
{{- $config := mergeOverwrite (deepCopy $own) (deepCopy .Values.config) }}
{{- /* Helm leaves the null of `--set config.SECTION.KEY=null` in place unless the release has that key. */}}
{{- range $section := $config }}
{{- if kindIs "map" $section }}{{ range $key, $value := $section }}{{ if kindIs "invalid" $value }}{{ $_ := unset $section $key }}{{ end }}{{ end }}{{ end }}
{{- end }}
{{- if and (kindIs "map" $config.resolveTags) (not (hasKey $config.resolveTags "*")) }}
{{- $_ := set $config.resolveTags "*" "current" }}
{{- end }}
{{- toYaml $config }}
{{- end }}

{{- /* Not empty for null and "", which `helm upgrade --reuse-values` can carry over. The values false and [] are choices. */}}
{{- define "starling.isUnset" -}}
{{- if has (toJson .) (list "null" `""`) }}true{{ end }}
{{- end }}

{{- /* Helm merges maps, so a default of "*" in values.yaml would remain beside the user's registries. */}}
{{- define "starling.registries" -}}
{{- $mirrors := .Values.mirrors | default dict }}
{{- if and (kindIs "map" .Values.mirrors) (not .Values.mirrors) }}{{ $mirrors = dict "*" dict }}{{ end }}
{{- $sections := dict "mirrors" $mirrors "configs" .Values.registryConfigs | deepCopy }}
{{- /* Helm reads the {} of --set 'mirrors.NAME={}' as a list. */}}
{{- range $section := values $sections }}
{{- range $name, $entry := $section }}
{{- if and (kindIs "slice" $entry) (not (compact $entry)) }}{{ $_ := set $section $name dict }}{{ end }}
{{- end }}
{{- end }}
{{- range $name, $endpoints := include "starling.registryEndpoints" . | fromYaml }}
{{- $key := hasKey $sections.mirrors $name | ternary $name "*" }}
{{- $entry := get $sections.mirrors $key | default dict }}
{{- if and (hasKey $sections.mirrors $key) (not $entry.endpoint) }}
{{- $_ := set $sections.mirrors $name (set (deepCopy $entry) "endpoint" $endpoints) }}
{{- end }}
{{- end }}
{{- toYaml $sections }}
{{- end }}

{{- /* The entries of registryEndpoints that apply. A listed endpoint would end a registry's block, or be written into hosts.toml. */}}
{{- define "starling.registryEndpoints" -}}
{{- $config := include "starling.config" . | fromYaml }}
{{- $blocked := $config.blockedRegistries | default list }}
{{- if not (or $config.manageHosts (has "*" $blocked) (get $config "disable-default-registry-endpoint") (get $config "disable-default-endpoint")) }}
{{- range $name, $endpoints := .Values.registryEndpoints }}
{{- if and $endpoints (not (has $name $blocked)) }}
{{ quote $name }}: {{ toJson $endpoints }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* A checksum of the keys that a node reads only at startup, so that changing one restarts the pods. */}}
{{- define "starling.startChecksum" -}}
{{- $config := include "starling.config" . | fromYaml }}
{{- $keys := pick $config "node" "dataDir" "ops" "health" "log" "metrics" "shutdownGrace" "boot" "server" "token" "tokenFile" }}
{{- with $config.trust.kubelet }}{{ $_ := set $keys "kubelet" . }}{{ end }}
{{- dict "keys" $keys "authority" $config.trust.authority | toJson | sha256sum }}
{{- end }}
