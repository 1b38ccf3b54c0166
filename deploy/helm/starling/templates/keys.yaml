{{- /*
Helm stores everything that a chart renders, so a rendered Secret would be restored by `helm rollback`. This Job creates the
keys inside the cluster instead. It is not a hook, because it may need a namespace or pull secret from the same release.
*/}}
{{- $namespace := include "starling.namespace" . }}
{{- if include "starling.replacesEarlierChart" . }}
{{- with lookup "v1" "Secret" $namespace "starling-authority" }}
{{- if ne (dig "metadata" "annotations" "helm.sh/resource-policy" "" .) "keep" }}
{{- fail (printf "this upgrade could delete the cluster's keys; first run: kubectl annotate secret -n %s starling-authority helm.sh/resource-policy=keep" $namespace) }}
{{- end }}
{{- end }}
{{- end }}
{{- $secret := include "starling.authority" . }}
{{- if and (not .Values.trust.existingSecret) (not (lookup "v1" "Secret" $namespace $secret)) }}
{{- $name := printf "%s-keys" (include "starling.name" .) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels: {{- include "starling.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels: {{- include "starling.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels: {{- include "starling.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ $namespace | quote }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  # A Job is immutable, so each revision has its own.
  name: {{ $name }}-{{ .Release.Revision }}
  namespace: {{ $namespace }}
  labels: {{- include "starling.labels" . | nindent 4 }}
  # Argo CD would otherwise report the finished and deleted Job as missing.
  annotations: {argocd.argoproj.io/hook: Sync}
spec:
  backoffLimit: 20
  ttlSecondsAfterFinished: 300
  template:
    metadata:
      labels:
        app.kubernetes.io/name: starling-keys
        app.kubernetes.io/instance: {{ .Release.Name | quote }}
        {{- with omit (merge (dict) (.Values.podLabels | default dict) (.Values.commonLabels | default dict)) "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      restartPolicy: OnFailure
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: true
      # Like the DaemonSet, the Job needs no pod network and runs on tainted nodes.
      hostNetwork: true
      tolerations: {{- include "starling.tolerations" . | nindent 8 }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: keys
          image: {{ include "starling.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [trust, secret, --create, --name={{ $secret }}, --namespace={{ $namespace }}{{ if include "starling.usesKubelet" . }}, --psk-only{{ end }}]
          {{- with .Values.extraEnv }}
          env: {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources: {{- toYaml .Values.resources | nindent 12 }}
{{- end }}
