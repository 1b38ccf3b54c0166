{{- /*
The value affinity, narrowed to the nodes that can run Starling. The pods tolerate every taint by default, so they would otherwise
stay pending on virtual nodes, such as Fargate's. On EKS Auto Mode, they could never write hosts.toml. Terms are alternatives, so each one needs the exclusions.
*/}}
{{- define "starling.affinity" -}}
{{- $computeTypes := .Values.containerd.manageHosts | ternary (list "fargate" "auto") (list "fargate") }}
{{- $expressions := list
  (dict "key" "eks.amazonaws.com/compute-type" "operator" "NotIn" "values" $computeTypes)
  (dict "key" "type" "operator" "NotIn" "values" (list "virtual-kubelet")) }}
{{- $fields := list }}
{{- range .Values.skippedNodes }}
{{- $fields = append $fields (dict "key" "metadata.name" "operator" "NotIn" "values" (list .)) }}
{{- end }}
{{- $affinity := deepCopy (.Values.affinity | default dict) }}
{{- $nodes := $affinity.nodeAffinity | default dict }}
{{- $terms := ($nodes.requiredDuringSchedulingIgnoredDuringExecution | default dict).nodeSelectorTerms | default (list dict) }}
{{- range $term := $terms }}
{{- $_ := set $term "matchExpressions" (concat ($term.matchExpressions | default list) $expressions) }}
{{- if $fields }}{{ $_ := set $term "matchFields" (concat ($term.matchFields | default list) $fields) }}{{ end }}
{{- end }}
{{- $_ := set $nodes "requiredDuringSchedulingIgnoredDuringExecution" (dict "nodeSelectorTerms" $terms) }}
{{- toYaml (set $affinity "nodeAffinity" $nodes) }}
{{- end }}
