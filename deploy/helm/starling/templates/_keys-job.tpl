{{- /*
The spec of the Job that creates the keys. It has no ttlSecondsAfterFinished, because `helm --wait` fails, and Flux and Fleet
report drift, if a resource of the release disappears.
*/}}
{{- define "starling.keysJob" -}}
{{- /*
Tolerations cannot exclude one taint, so the scheduler may choose a dead node. This one, listed first, evicts the pod from it.
The pod stays there as Terminating, and the anti-affinity sends its replacement to another node.
*/}}
{{- $evictFromDeadNode := dict "key" "node.kubernetes.io/unreachable" "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 0 }}
  {{- /* The pods run on different nodes, so that a broken node cannot block the installation. The first one creates the Secret. */}}
  parallelism: 3
  backoffLimit: 100
  template:
    metadata:
      labels:
        app.kubernetes.io/name: starling-keys
        app.kubernetes.io/instance: {{ .Release.Name | quote }}
        {{- with omit (merge (dict) (.Values.podLabels | default dict) (.Values.commonLabels | default dict)) "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: OnFailure
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      serviceAccountName: {{ include "starling.name" . }}-keys
      automountServiceAccountToken: true
      # Like the DaemonSet, the Job needs no pod network and runs on tainted nodes.
      hostNetwork: true
      tolerations: {{- prepend (include "starling.tolerations" . | fromYamlArray) $evictFromDeadNode | toYaml | nindent 8 }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      affinity:
        nodeAffinity: {{- (include "starling.affinity" . | fromYaml).nodeAffinity | toYaml | nindent 10 }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: starling-keys, app.kubernetes.io/instance: {{ .Release.Name | quote }}}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      {{- if include "starling.usesProgram" . }}
      initContainers: {{- include "starling.programLoader" . | nindent 8 }}
      volumes: {{- include "starling.programVolumes" . | nindent 8 }}
      {{- end }}
      containers:
        - name: keys
          {{- include "starling.commandContainer" . | nindent 10 }}
          args: [trust, secret, --create, --name={{ include "starling.authority" . }}, --namespace=$(STARLING_POD_NAMESPACE){{ if include "starling.usesKubelet" . }}, --psk-only{{ end }}]
          env:
            - {name: STARLING_POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with include "starling.programMount" . }}
          volumeMounts: {{- nindent 12 . }}
          {{- end }}
{{- end }}
