{{- /*
Starling runs either from its own image, or from ConfigMaps on the Node.js image. In the second case, these templates give
a pod the files, entrypoint and environment of the Dockerfile. Otherwise they are empty.
*/}}
{{- define "starling.usesProgram" -}}
{{- if and (.Values.program | default dict).digest (not .Values.image.repository) }}true{{ end }}
{{- end }}

{{- define "starling.image" -}}
{{- if include "starling.usesProgram" . }}
{{- $program := .Values.program }}
{{- if ne $program.version .Chart.AppVersion }}
{{- fail (printf "this release runs Starling %s, but the chart is for %s; upgrade with kubectl starling install" $program.version .Chart.AppVersion) }}
{{- end }}
{{- $program.nodeImage }}{{ if not (contains ":" (base $program.nodeImage)) }}:{{ $program.nodeTag }}{{ end }}
{{- else }}
{{- $image := .Values.image }}
{{- $repository := required "image.repository is required: set it to an image from the Dockerfile, or run kubectl starling install, which needs none" $image.repository }}
{{- if $image.digest }}{{ $repository }}@{{ $image.digest }}{{ else }}{{ $repository }}:{{ $image.tag | default .Chart.AppVersion }}{{ end }}
{{- end }}
{{- end }}

{{- /* The fields that all containers have in common. */}}
{{- define "starling.container" -}}
image: {{ include "starling.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
resources: {{- toYaml .Values.resources | nindent 2 }}
{{- end }}

{{- /* The fields of a container whose args are a command line of starling. */}}
{{- define "starling.commandContainer" -}}
{{ include "starling.container" . }}
{{- if include "starling.usesProgram" . }}
command: [node, --max-semi-space-size=2, /opt/starling/bin/starling.js]
{{- end }}
{{- end }}

{{- /* Unpacks the program. If the container has args, it then runs them as a command line of starling. */}}
{{- define "starling.loaderCommand" -}}
{{- list "node" "-e" (.Files.Get "load-program.cjs") .Values.program.digest "/parts" "/opt/starling" | toJson }}
{{- end }}

{{- define "starling.loaderMounts" -}}
- {name: program-parts, mountPath: /parts, readOnly: true}
- {name: program, mountPath: /opt/starling}
{{- end }}

{{- define "starling.programLoader" -}}
{{- if include "starling.usesProgram" . -}}
- name: program
  {{- include "starling.container" . | nindent 2 }}
  command: {{ include "starling.loaderCommand" . }}
  volumeMounts: {{- include "starling.loaderMounts" . | nindent 4 }}
{{- end }}
{{- end }}

{{- define "starling.programEnv" -}}
{{- if include "starling.usesProgram" . -}}
- {name: NODE_ENV, value: production}
- {name: MALLOC_ARENA_MAX, value: "2"}
- {name: MALLOC_TRIM_THRESHOLD_, value: "131072"}
- {name: PATH, value: "/opt/starling/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
{{- end }}
{{- end }}

{{- define "starling.programMount" -}}
{{- if include "starling.usesProgram" . -}}
- {name: program, mountPath: /opt/starling, readOnly: true}
{{- end }}
{{- end }}

{{- /* The ConfigMaps are optional, so that the kubelet removes the files of a deleted one and still starts the pod. */}}
{{- define "starling.programVolumes" -}}
{{- if include "starling.usesProgram" . -}}
- {name: program, emptyDir: {}}
- name: program-parts
  projected:
    sources:
      {{- range until (int .Values.program.parts) }}
      - configMap: {name: starling-program-{{ trunc 16 $.Values.program.digest }}-{{ . }}, optional: true}
      {{- end }}
{{- end }}
{{- end }}
