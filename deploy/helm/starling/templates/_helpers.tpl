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

{{- /* Not empty if this upgrade replaces an earlier chart, which stored the keys in every revision and did not annotate the DaemonSet. */}}
{{- define "starling.replacesEarlierChart" -}}
{{- if .Release.IsUpgrade }}
{{- with lookup "apps/v1" "DaemonSet" (include "starling.namespace" .) (include "starling.name" .) }}
{{- if not (dig "metadata" "annotations" "starling/keys-outside-release" "" .) }}true{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The key of the startup taint, or nothing if the feature is disabled. */}}
{{- define "starling.startupTaint" -}}
{{- with .Values.startupTaint }}{{ kindIs "string" . | ternary . "startup-taint.cluster-autoscaler.kubernetes.io/starling" }}{{ end }}
{{- end }}

{{- /* Not empty if the pods read the zone from their Node. A startup taint implies new nodes, whose label may come late. */}}
{{- define "starling.zoneFromNode" -}}
{{- if or .Values.zoneFromNode (and .Values.startupTaint .Values.zoneLabel) }}true{{ end }}
{{- end }}

{{- /* Not empty unless disabled. `helm upgrade --reuse-values` from an earlier chart leaves the value unset. */}}
{{- define "starling.peersFromApi" -}}
{{- if ne (toString .Values.peersFromApi) "false" }}true{{ end }}
{{- end }}

{{- define "starling.listsPods" -}}
{{- if eq (include "starling.config" . | fromYaml | dig "public" "duringOutage" false | toString) "namespaces" }}true{{ end }}
{{- if include "starling.config" . | fromYaml | dig "prefetch" "enabled" false }}true{{ end }}
{{- end }}

{{- /* The status of the running DaemonSet. It is empty in an installation and in `helm template`. */}}
{{- define "starling.runningStatus" -}}
{{- lookup "apps/v1" "DaemonSet" (include "starling.namespace" .) (include "starling.name" .) | dig "status" dict | toYaml }}
{{- end }}

{{- /* A dead node counts as unavailable, so a percentage that rounds to one pod would let it stop every upgrade. */}}
{{- define "starling.updateStrategy" -}}
{{- $strategy := deepCopy (.Values.updateStrategy | default dict) }}
{{- $rolling := $strategy.rollingUpdate | default dict }}
{{- /* `--reuse-values` from a chart without peersFromApi carries over that chart's default. */}}
{{- if and (kindIs "invalid" .Values.peersFromApi) (eq (toString $rolling.maxUnavailable) "10%") }}{{ $_ := unset $rolling "maxUnavailable" }}{{ end }}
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
  "bootstrap" (list (printf "%s-nodes:%v" (include "starling.name" .) .Values.ports.p2p))
  "store" (dict "type" "containerd" "socket" $containerd.socket "contentPath" $containerd.contentPath "namespaces" $containerd.namespaces)
  "trust" (dict "authority" "/etc/starling-authority")
  "health" (dict "listen" (printf "*:%v" .Values.ports.health) "metrics" true)
  "excludeReferences" .Values.excludeReferences
  "resolveTags" (eq (toString .Values.resolveTags) "" | ternary true .Values.resolveTags)
}}
{{- if include "starling.usesKubelet" . }}
{{- $files := set (include "starling.kubeletFiles" . | fromYaml) "psk" "/etc/starling-authority/psk" }}
{{- $_ := set $own "trust" (dict "kubelet" $files) }}
{{- /* Containerd connects to the listen address, which must be in the certificate. Brackets suit both IP versions. */}}
{{- if not (.Values.trust.kubelet | default dict).loopback }}
{{- $_ := set $own.registry "listen" (printf "[${NODE_IP}]:%v" .Values.ports.registry) }}
{{- end }}
{{- end }}
{{- with .Values.private }}
{{- $_ := set $own "private" . }}
{{- end }}
{{- /* Earlier images reject this key, so it appears only if it is used. */}}
{{- $isCredentials := has "credentials" (list .Values.private (.Values.config | default dict).private) }}
{{- if and .Values.public (or $isCredentials (.Values.public | values | compact)) }}
{{- $_ := set $own "public" (deepCopy .Values.public) }}
{{- end }}
{{- if or (.Values.keepUsed | default dict).enabled (.Values.keepUsed | default dict).evictionPercent }}
{{- $_ := set $own "keepUsed" (deepCopy .Values.keepUsed) }}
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
{{- toYaml (mergeOverwrite $own (deepCopy .Values.config)) }}
{{- end }}

{{- /*
Not empty if mirrors has "*" without a value beside other registries. Older values files remove the former default that way, so
it must not start to share every registry.
*/}}
{{- define "starling.dropsWildcard" -}}
{{- $mirrors := .Values.mirrors | default dict }}
{{- if and (kindIs "invalid" (get $mirrors "*")) (gt (len $mirrors) 1) }}true{{ end }}
{{- end }}

{{- /* Helm merges maps, so a default of "*" in values.yaml would remain beside the user's registries. */}}
{{- define "starling.registries" -}}
{{- $mirrors := .Values.mirrors | default dict }}
{{- if include "starling.dropsWildcard" . }}{{ $mirrors = omit $mirrors "*" }}{{ end }}
{{- if and (kindIs "map" .Values.mirrors) (not .Values.mirrors) }}{{ $mirrors = dict "*" dict }}{{ end }}
{{- $sections := dict "mirrors" $mirrors "configs" .Values.registryConfigs | deepCopy }}
{{- /* Helm reads the {} of --set 'mirrors.NAME={}' as a list. */}}
{{- range $section := values $sections }}
{{- range $name, $entry := $section }}
{{- if and (kindIs "slice" $entry) (not (compact $entry)) }}{{ $_ := set $section $name dict }}{{ end }}
{{- end }}
{{- end }}
{{- toYaml $sections }}
{{- end }}

{{- /* A checksum of the keys that a node reads only at startup, so that changing one restarts the pods. */}}
{{- define "starling.startChecksum" -}}
{{- $config := include "starling.config" . | fromYaml }}
{{- $keys := pick $config "node" "dataDir" "ops" "health" "log" "metrics" "shutdownGrace" "boot" "server" "token" "tokenFile" }}
{{- with $config.trust.kubelet }}{{ $_ := set $keys "kubelet" . }}{{ end }}
{{- dict "keys" $keys "authority" $config.trust.authority | toJson | sha256sum }}
{{- end }}
