{{- /*
Cleans up the nodes after `helm uninstall`. A DaemonSet reaches every node, also during a pause. Helm does not wait for a DaemonSet,
so a Job waits for its pods, and Helm then deletes both. They run the agent's image, which the nodes have pinned.

A tool that applies the output of `helm template` may take a hook for an ordinary object, and Argo CD runs it even if it keeps the
application's objects. By default, the hook is therefore rendered only if `lookup` reaches a cluster.
*/}}
{{- $namespace := include "starling.namespace" . }}
{{- $settings := .Values.cleanupHook | default dict }}
{{- $mode := dig "enabled" "auto" $settings | toString }}
{{- if or (eq $mode "true") (and (eq $mode "auto") (lookup "v1" "Pod" $namespace "")) }}
{{- $agent := include "starling.name" . }}
{{- $name := printf "%s-uninstall" $agent }}
{{- $containerd := .Values.containerd }}

{{- $hook := dict "helm.sh/hook" "post-delete" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded,hook-failed" }}
{{- $labels := merge (dict "app.kubernetes.io/name" "starling-uninstall") (include "starling.labels" . | fromYaml) }}
{{- $metadata := dict "name" $name "namespace" $namespace "labels" $labels }}
{{- $podLabels := merge (dict) $labels (.Values.podLabels | default dict) }}
{{- $selector := set (pick $labels "app.kubernetes.io/name" "app.kubernetes.io/instance") "app.kubernetes.io/component" "node" }}

{{- /* Without requests, the pods also fit on a full node. They need no registry, whatever the agent's pull policy. */}}
{{- $common := dict "resources" (dict "requests" (dict "cpu" "0" "memory" "0") "limits" (dict "memory" "256Mi")) }}
{{- $_ := set $common "imagePullPolicy" (.Values.image.pullPolicy | replace "Always" "IfNotPresent") }}
{{- $container := include "starling.commandContainer" . | fromYaml }}
{{- $loaders := include "starling.programLoader" . | fromYamlArray }}
{{- range $one := append $loaders $container }}{{ range $key, $value := $common }}{{ $_ := set $one $key $value }}{{ end }}{{ end }}
{{- /* Without a grace period, the pod of a dead node disappears without its kubelet's confirmation, and cannot start later. */}}
{{- $pod := dict
  "serviceAccountName" $name
  "automountServiceAccountToken" true
  "hostNetwork" true
  "terminationGracePeriodSeconds" 0
  "nodeSelector" (.Values.nodeSelector | default dict)
  "affinity" (pick (include "starling.affinity" . | fromYaml) "nodeAffinity")
  "imagePullSecrets" (.Values.imagePullSecrets | default list)
}}
apiVersion: v1
kind: ServiceAccount
metadata: {{- toYaml $metadata | nindent 2 }}
  annotations: {{- toYaml $hook | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- toYaml $metadata | nindent 2 }}
  annotations: {{- toYaml $hook | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [daemonsets], resourceNames: [{{ quote $agent }}, {{ quote $name }}], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- toYaml $metadata | nindent 2 }}
  annotations: {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "1"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ quote $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ quote $name }}, namespace: {{ quote $namespace }}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- toYaml $metadata | nindent 2 }}
  annotations: {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "2"
spec:
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  # With another strategy, a tool that checks this object's health would wait for the pod of a dead node.
  updateStrategy: {type: OnDelete}
  template:
    metadata:
      labels: {{- merge (dict) $selector $podLabels | toYaml | nindent 8 }}
    spec: {{- toYaml $pod | nindent 6 }}
      tolerations: {{- include "starling.tolerations" . | nindent 8 }}
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
        {{- with .Values.seLinuxOptions }}
        seLinuxOptions: {{- toYaml . | nindent 10 }}
        {{- end }}
      # A pod becomes ready once its task has succeeded.
      initContainers:
        {{- with $loaders }}{{ toYaml . | nindent 8 }}{{ end }}
        - name: task
          {{- toYaml $container | nindent 10 }}
          args: [installer, release-node, {{ quote $namespace }}, {{ quote $agent }}, {{ quote $containerd.socket }}{{ if $containerd.manageHosts }}, {{ quote $containerd.certsDir }}{{ end }}]
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          volumeMounts:
            - {name: socket, mountPath: {{ dir $containerd.socket }}, readOnly: true}
            {{- if $containerd.manageHosts }}
            - {name: certs, mountPath: {{ $containerd.certsDir }}}
            {{- end }}
            {{- with include "starling.programMount" . }}{{ nindent 12 . }}{{ end }}
      containers:
        - name: done
          {{- omit $container "command" | toYaml | nindent 10 }}
          command: [node, -e, "process.on('SIGTERM', process.exit); setInterval(() => {}, 1e9)"]
      volumes:
        - {name: socket, hostPath: {path: {{ dir $containerd.socket }}}}
        {{- if $containerd.manageHosts }}
        - {name: certs, hostPath: {path: {{ $containerd.certsDir }}}}
        {{- end }}
        {{- with include "starling.programVolumes" . }}{{ nindent 8 . }}{{ end }}
---
{{- /*
Helm waits for this pod, so it must avoid dead nodes. It tolerates a NoExecute taint only by name. The last two entries match no taint,
but keep the API server from adding its default tolerations for dead nodes.
*/}}
{{- $tolerations := list }}
{{- $ofDeadNodes := list "node.kubernetes.io/unreachable" "node.kubernetes.io/not-ready" }}
{{- range include "starling.tolerations" . | fromYamlArray }}
{{- if not .key }}{{ $tolerations = append $tolerations (dict "operator" "Exists" "effect" "NoSchedule") }}
{{- else if not (has .key $ofDeadNodes) }}{{ $tolerations = append $tolerations . }}{{ end }}
{{- end }}
{{- range $ofDeadNodes }}{{ $tolerations = append $tolerations (dict "key" . "value" "never" "effect" "NoExecute") }}{{ end }}
apiVersion: batch/v1
kind: Job
metadata: {{- toYaml $metadata | nindent 2 }}
  annotations: {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "3"
    helm.sh/hook-output-log-policy: hook-succeeded
spec:
  activeDeadlineSeconds: {{ $settings.timeoutSeconds | default 120 }}
  template:
    metadata:
      labels: {{- toYaml $podLabels | nindent 8 }}
    spec: {{- toYaml $pod | nindent 6 }}
      restartPolicy: OnFailure
      tolerations: {{- toYaml $tolerations | nindent 8 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      {{- with $loaders }}
      initContainers: {{- toYaml . | nindent 8 }}
      volumes: {{- include "starling.programVolumes" $ | nindent 8 }}
      {{- end }}
      containers:
        - name: wait
          {{- toYaml $container | nindent 10 }}
          args: [installer, await-release, {{ quote $namespace }}, {{ quote $name }}]
          {{- with .Values.extraEnv }}
          env: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with include "starling.programMount" . }}
          volumeMounts: {{- nindent 12 . }}
          {{- end }}
{{- end -}}
