{{- $readsNodes := or .Values.startupTaint .Values.zoneFromNode .Values.externalIP }}
{{- if or $readsNodes (include "starling.listsPods" .) }}
{{- $namespace := include "starling.namespace" . }}
{{- $account := include "starling.name" . }}
{{- /* These objects are cluster-scoped, so their name includes the namespace. */}}
{{- $name := printf "%s.%s" $account $namespace }}
{{- if and .Values.zoneFromNode (not .Values.zoneLabel) }}
{{- fail "zoneFromNode requires zoneLabel, which is empty" }}
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- include "starling.labels" . | nindent 4 }}
rules:
  {{- if $readsNodes }}
  - {apiGroups: [""], resources: [nodes], verbs: [get{{ if .Values.externalIP }}, list{{ end }}{{ if .Values.startupTaint }}, patch{{ end }}]}
  {{- end }}
  {{- with include "starling.startupTaint" . }}
  # This rule grants nothing. It subjects every holder of this role to the admission policy, even if a tool moves or renames the account.
  - {apiGroups: [starling], resources: [taints], resourceNames: [{{ quote . }}], verbs: [remove]}
  {{- end }}
  {{- if include "starling.listsPods" . }}
  # RBAC cannot restrict a list to the pods of one node.
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  {{- end }}
  {{- if include "starling.identifiesUsers" . }}
  - {apiGroups: [""], resources: [namespaces], verbs: [get]}
  {{- end }}
  {{- $prefetch := include "starling.config" . | fromYaml | dig "prefetch" dict }}
  {{- if and $prefetch.enabled (dig "kinds" (list "Deployment") $prefetch | has "Deployment") }}
  - {apiGroups: [apps], resources: [deployments/scale], verbs: [get]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "starling.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account | quote }}, namespace: {{ $namespace | quote }}}
{{- with include "starling.startupTaint" . }}
{{- if semverCompare "<1.30.0-0" $.Capabilities.KubeVersion.Version }}
{{- fail (printf "startupTaint requires Kubernetes 1.30 or later for its admission policy, but the version is %s" $.Capabilities.KubeVersion.Version) }}
{{- end }}
---
# RBAC can only allow patching every field of every Node. This policy narrows that to one change.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "starling.labels" $ | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [nodes]}
  matchConditions:
    # An administrator's wildcard would also allow the verb on any other taint.
    - name: starling
      expression: >-
        request.userInfo.username == 'system:serviceaccount:{{ $namespace }}:{{ $account }}' ||
        request.userInfo.username.startsWith('system:serviceaccount:') &&
        authorizer.group('starling').resource('taints').name('{{ . }}').check('remove').allowed() &&
        !authorizer.group('starling').resource('taints').check('remove').allowed()
  validations:
    - message: a Starling pod may change only its own Node
      expression: >-
        request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([]) == [object.metadata.name]
    - message: Starling may only remove the taint {{ . }}
      expression: >-
        object.spec.?taints.orValue([]) == oldObject.spec.?taints.orValue([]).filter(taint, taint.key != '{{ . }}')
    - message: Starling may not change other fields of the Node's spec
      expression: >-
        [dyn(object.spec), dyn(oldObject.spec)].all(spec,
          spec.all(field, field == 'taints' || dyn(object.spec)[?field] == dyn(oldObject.spec)[?field]))
    - message: Starling may not change the Node's metadata
      expression: >-
        ['labels', 'annotations', 'finalizers', 'ownerReferences', 'generateName'].all(field,
          dyn(object.metadata)[?field] == dyn(oldObject.metadata)[?field])
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "starling.labels" $ | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
{{- end -}}
