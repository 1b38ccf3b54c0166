{{- /* Fails on values that an earlier release may have, and that this chart would reject or misread. */}}
{{- define "starling.checkValues" -}}
{{- $problems := list }}
{{- range $prefix, $document := dict "" (omit .Values "config") "config." (.Values.config | default dict) }}
{{- range $removed := $.Files.Get "removed-settings.json" | fromJsonArray }}
{{- $given := $document }}
{{- range splitList "." $removed.key }}
{{- if and (kindIs "map" $given) (hasKey $given .) }}{{ $given = get $given . }}{{ else }}{{ $given = first list }}{{ end }}
{{- end }}
{{- $path := print $prefix $removed.key }}
{{- $uses := dict $path $given }}
{{- if and $removed.value (kindIs "map" $given) }}
{{- range $name, $value := $given }}{{ $_ := set $uses (printf "%s.%s" $path (replace "." `\.` $name)) $value }}{{ end }}
{{- end }}
{{- range $name, $value := $uses }}
{{- if and (not (kindIs "invalid" $value)) (or (not $removed.value) (eq (toString $value) (toString $removed.value))) }}
{{- $subject := empty $removed.value | ternary "the key" (printf "the value %v of" $value) }}
{{- $problems = append $problems (printf "%s %s has been removed; %s. To delete it from the release, upgrade with --set '%s=null'; helm upgrade also needs --reset-then-reuse-values" $subject $name $removed.replacement $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- /* Only true was a request for the hook. `--reuse-values` carries over the default, auto. */}}
{{- $hook := .Values.cleanupHook | default dict }}
{{- if eq (toString $hook.enabled) "true" }}
{{- $problems = append $problems "the value true of cleanupHook.enabled has been removed, because the kept copies now outlast helm uninstall; to delete them, run kubectl starling uninstall instead. To delete the value from the release, upgrade with --set 'cleanupHook.enabled=null'; helm upgrade also needs --reset-then-reuse-values" }}
{{- end }}
{{- $mirrors := .Values.mirrors | default dict }}
{{- if and (kindIs "invalid" (get $mirrors "*")) (gt (len $mirrors) 1) }}
{{- $problems = append $problems `mirrors has "*" without a value beside other registries; write "*": {} to share every registry, or delete that line to share only the others. If it is in the release, save the output of helm get values --output yaml, edit that file, and upgrade with --reset-values --values FILE` }}
{{- end }}
{{- /* The charts before 0.9.0 had no keepUsed, and the defaults private: [] and resolveTags: true. */}}
{{- if and (not (.Values.keepUsed | default dict).period) (or (eq (toJson .Values.private) "[]") (eq (toJson .Values.resolveTags) "true")) .Release.IsUpgrade }}
{{- $problems = append $problems "--reuse-values has carried over the unsafe defaults of a chart before 0.9.0; use --reset-then-reuse-values instead" }}
{{- end }}
{{- /*
The charts from 0.9.0 to 0.14.0 had the defaults private: "" and duringOutage: false. No image was private then, so all
could start in an outage. `--reuse-values` carries those defaults through every later upgrade. The defaults of 0.16.0 have cleanupHook, and
later ones have defaultsRevision.
*/}}
{{- $isUnchosen := and (include "starling.isUnset" .Values.private) (not (hasKey (.Values.config | default dict) "private")) }}
{{- $isCarried := and .Release.IsUpgrade (not (or .Values.defaultsRevision $hook.timeoutSeconds)) }}
{{- if and $isUnchosen $isCarried (not (include "starling.config" . | fromYaml).public.duringOutage) }}
{{- $problems = append $problems "--reuse-values has carried over public.duringOutage=false from a chart before 0.15.0, so private images could no longer start in a registry outage; use --reset-then-reuse-values instead. To keep that setting off, also pass --set public.duringOutage=false" }}
{{- end }}
{{- with $problems }}{{ fail (join "\n" .) }}{{ end }}
{{- end }}

{{- /*
Fails before an upgrade from a release that cannot share a cluster with this one, unless its pods have stopped. The pods decide, because
a stalled rollout can have left some behind. A pod that is being deleted does not count: on a dead node, it remains for ever.
*/}}
{{- define "starling.checkUpgrade" -}}
{{- if .Release.IsUpgrade }}
{{- $namespace := include "starling.namespace" . }}
{{- $tooOld := `^0\.([0-9]|1[0-5])\.` }}
{{- $agent := lookup "apps/v1" "DaemonSet" $namespace (include "starling.name" .) }}
{{- /* The charts before 0.3.0 rendered this Secret, so Helm deletes it in the upgrade unless it has the annotation. */}}
{{- if not (dig "metadata" "annotations" "starling/keys-outside-release" "" $agent) }}
{{- with lookup "v1" "Secret" $namespace "starling-authority" }}
{{- if ne (dig "metadata" "annotations" "helm.sh/resource-policy" "" .) "keep" }}
{{- fail (printf "this upgrade could delete the cluster's keys; first run: kubectl annotate --overwrite secret -n %s starling-authority helm.sh/resource-policy=keep" $namespace) }}
{{- end }}
{{- end }}
{{- end }}
{{- range (lookup "v1" "Pod" $namespace "").items }}
{{- $labels := .metadata.labels | default dict }}
{{- $version := get $labels "app.kubernetes.io/version" }}
{{- if and (eq (get $labels "app.kubernetes.io/name") "starling") (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (regexMatch $tooOld $version) (not .metadata.deletionTimestamp) }}
{{- fail (printf "Starling %s is running, and versions before 0.16.0 must be stopped for an upgrade. With the plugin of the new version, run kubectl starling pause -n %s, repeat this upgrade, and then run kubectl starling resume -n %s" $version $namespace $namespace) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /*
The protective values that are off in a release whose defaults `--reuse-values` has carried over from a chart without registryEndpoints.
Helm merges those defaults with the operator's values before the chart sees them, so each false may be a choice, and must stay.
*/}}
{{- define "starling.carriedOff" -}}
{{- if and .Release.IsUpgrade (not (hasKey .Values "registryEndpoints")) }}
{{- $config := include "starling.config" . | fromYaml }}
{{- $off := list }}
{{- range $key, $value := dict "hostCAs" .Values.hostCAs "keepUsed" $config.keepUsed.enabled "public.duringOutage" $config.public.duringOutage }}
{{- if not $value }}{{ $off = append $off $key }}{{ end }}
{{- end }}
{{- join ", " $off }}
{{- end }}
{{- end }}
