{{- include "starling.checkValues" . }}
{{- include "starling.checkConfig" . }}
{{- include "starling.checkUpgrade" . }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "starling.name" . }}
  namespace: {{ include "starling.namespace" . }}
  labels: {{- include "starling.labels" . | nindent 4 }}
type: Opaque
stringData:
  config.yaml: |
    # revision: {{ include "starling.configRevision" . }}
    {{- include "starling.config" . | nindent 4 }}
  registries.yaml: |
    {{- include "starling.registries" . | nindent 4 }}
{{- /* Helm 4.2 keeps a trailing newline and 4.1 does not. Trimming it makes their output identical. */ -}}
