{{- /*
Helm stores everything that a chart renders, so a rendered Secret would be restored by `helm rollback`. This Job creates the
keys inside the cluster instead. It is not a hook, because it may need a namespace or pull secret from the same release, and
because Helm would wait for its pods on dead nodes.
*/}}
{{- $namespace := include "starling.namespace" . }}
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
{{- $spec := include "starling.keysJob" . }}
apiVersion: batch/v1
kind: Job
metadata:
  # A Job is immutable, so its name changes with its spec and with each revision.
  name: {{ $name }}-{{ print .Release.Revision $spec | sha256sum | trunc 7 }}
  namespace: {{ $namespace }}
  labels: {{- include "starling.labels" . | nindent 4 }}
  # Without pruning, Argo CD would otherwise report an earlier Job as drift.
  annotations: {argocd.argoproj.io/compare-options: IgnoreExtraneous}
spec: {{- $spec }}
{{- end }}
