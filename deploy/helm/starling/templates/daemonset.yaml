{{- $containerd := .Values.containerd }}
{{- $startupTaint := include "starling.startupTaint" . }}
{{- $kubeletMounts := include "starling.kubeletMounts" . | fromYaml }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "starling.name" . }}
  namespace: {{ include "starling.namespace" . }}
  labels: {{- include "starling.labels" . | nindent 4 }}
automountServiceAccountToken: false
{{- if hasPrefix "system-" (.Values.priorityClassName | default "") }}
---
# Some clusters, including GKE, admit pods of this priority class only if a quota covers it.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: {{ include "starling.name" . }}
  namespace: {{ include "starling.namespace" . }}
  labels: {{- include "starling.labels" . | nindent 4 }}
spec:
  hard: {pods: 1M}
  scopeSelector:
    matchExpressions: [{scopeName: PriorityClass, operator: In, values: [{{ .Values.priorityClassName }}]}]
{{- end }}
---
# Nodes discover their peers through the DNS name of this headless Service.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "starling.name" . }}-nodes
  namespace: {{ include "starling.namespace" . }}
  labels: {{- include "starling.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "starling.selector" . | nindent 4 }}
  ports:
    - {name: p2p, port: {{ .Values.ports.p2p }}}
    - {name: health, port: {{ .Values.ports.health }}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "starling.name" . }}
  namespace: {{ include "starling.namespace" . }}
  labels: {{- include "starling.labels" . | nindent 4 }}
  annotations:
    {{- /* An upgrade takes a DaemonSet without this annotation for one whose release contains the keys. */}}
    starling/keys-outside-release: "true"
    # "kubectl starling uninstall" releases the pins of the pod's images through this socket.
    starling/pin-socket: {{ quote $containerd.socket }}
    # "kubectl starling pause" can remove the mirror entries that a crashed pod has left.
    starling/withdraws: {{ quote $containerd.manageHosts }}
    starling/config-revision: {{ include "starling.configRevision" . | quote }}
spec:
  selector:
    matchLabels: {{- include "starling.selector" . | nindent 6 }}
  updateStrategy: {{- include "starling.updateStrategy" . | nindent 4 }}
  template:
    metadata:
      labels:
        {{- include "starling.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        kubectl.kubernetes.io/default-container: starling
        checksum/config: {{ include "starling.startChecksum" . }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ include "starling.name" . }}
      automountServiceAccountToken: {{ if or $startupTaint .Values.zoneFromNode .Values.externalIP .Values.peersFromApi (include "starling.listsPods" .) }}true{{ else }}false{{ end }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      # As for containerd, a registry's name must be tried before the search domains, which may have wildcard records.
      # The bootstrap name has no dot, so it is still tried in this namespace first.
      dnsConfig:
        options: [{name: ndots, value: "1"}]
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      tolerations: {{- include "starling.tolerations" . | nindent 8 }}
      {{- /* No node has this label, so all pods stop together, whatever their state and the update strategy. */}}
      {{- $pause := empty .Values.paused | ternary dict (dict "starling/paused" "true") }}
      nodeSelector: {{- merge $pause (.Values.nodeSelector | default dict) | toYaml | nindent 8 }}
      affinity: {{- include "starling.affinity" . | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      # Root owns containerd's socket and content store. The agent needs no capabilities.
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
        {{- with .Values.seLinuxOptions }}
        seLinuxOptions: {{- toYaml . | nindent 10 }}
        {{- end }}
      {{- if or (include "starling.usesProgram" .) .Values.hostCAs .Values.extraInitContainers }}
      {{- /* The kubelet needs up to a second to notice the end of each init container, so host-cas also loads the program if it is next. */}}
      {{- $loadsWithCas := and (include "starling.usesProgram" .) .Values.hostCAs (not .Values.extraInitContainers) }}
      initContainers:
        {{- if not $loadsWithCas }}
        {{- with include "starling.programLoader" . }}{{ nindent 8 . }}{{ end }}
        {{- end }}
        {{- with .Values.extraInitContainers }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- if .Values.hostCAs }}
        # The paths differ between nodes, and a missing one would keep the pod from starting, so the files are copied.
        # Like containerd, this container can read a file in a user's private directory.
        - name: host-cas
          {{- $container := include "starling.commandContainer" . | fromYaml }}
          {{- $_ := set $container.securityContext.capabilities "add" (list "DAC_READ_SEARCH") }}
          {{- if $loadsWithCas }}{{ $_ := set $container "command" (include "starling.loaderCommand" . | fromJsonArray) }}{{ end }}
          {{- toYaml $container | nindent 10 }}
          args: [installer, copy-cas, {{ quote $containerd.certsDir }}, /etc/starling-cas]
          volumeMounts:
            - {name: host, mountPath: /host, readOnly: true}
            - {name: host-cas, mountPath: /etc/starling-cas}
            {{- with include (ternary "starling.loaderMounts" "starling.programMount" (not (empty $loadsWithCas))) . }}{{ nindent 12 . }}{{ end }}
        {{- end }}
      {{- end }}
      containers:
        - name: starling
          {{- include "starling.commandContainer" . | nindent 10 }}
          args:
            - agent
            - --config
            - /etc/starling/config.yaml
            {{- if $startupTaint }}
            - --startup-taint={{ $startupTaint }}
            {{- with .Values.startupTaintTimeout }}
            - --startup-taint-timeout={{ . }}
            {{- end }}
            {{- end }}
            {{- if include "starling.zoneFromNode" . }}
            - {{ printf "--zone-label=%s" .Values.zoneLabel | quote }}
            {{- end }}
            {{- if include "starling.listsPods" . }}
            - --list-pods
            {{- end }}
            {{- if .Values.externalIP }}
            - --external-ip
            {{- end }}
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: STARLING_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: STARLING_POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: STARLING_IMPORTS_DIR, value: /etc/starling-imports}
            # With --external-ip, the agent replaces this value if its Node has an ExternalIP.
            - {name: NODE_EXTERNAL_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            {{- if .Values.peersFromApi }}
            - {name: STARLING_PEER_SERVICE, value: $(STARLING_POD_NAMESPACE)/{{ include "starling.name" . }}-nodes}
            {{- end }}
            {{- with .Values.zoneLabel }}
            - {name: NODE_ZONE, valueFrom: {fieldRef: {fieldPath: {{ printf "metadata.labels['%s']" . | quote }}}}}
            {{- end }}
            {{- with include "starling.programEnv" . }}{{ nindent 12 . }}{{ end }}
            {{- if include "starling.usesProgram" . }}
            - {name: STARLING_PROGRAM_DIR, value: /opt/starling-parts}
            - {name: STARLING_PROGRAM_DIGEST, value: {{ quote .Values.program.digest }}}
            {{- end }}
            {{- if .Values.hostCAs }}
            - {name: STARLING_HOST_CA_DIR, value: /etc/starling-cas}
            {{- if not (toJson .Values.extraEnv | contains `"SSL_CERT_FILE"`) }}
            - {name: SSL_CERT_FILE, value: /etc/starling-cas/system.pem}
            {{- end }}
            {{- if not (toJson .Values.extraEnv | contains `"SSL_CERT_DIR"`) }}
            - {name: SSL_CERT_DIR, value: "/etc/ssl/certs:/etc/starling-system-cas"}
            {{- end }}
            {{- end }}
            {{- if .Values.kubeletDir }}
            - {name: STARLING_PULL_RECORDS_DIR, value: /etc/starling-pull-records}
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: p2p, containerPort: {{ .Values.ports.p2p }}}
            - {name: p2p-udp, containerPort: {{ .Values.ports.p2p }}, protocol: UDP}
            - {name: registry, containerPort: {{ .Values.ports.registry }}}
            - {name: health, containerPort: {{ .Values.ports.health }}}
            {{- if .Values.bootEntry }}
            - {name: boot, containerPort: {{ include "starling.bootPort" . }}}
            {{- end }}
          {{- include "starling.probes" . | nindent 10 }}
          volumeMounts:
            - {name: config, mountPath: /etc/starling, readOnly: true}
            - {name: authority, mountPath: /etc/starling-authority, readOnly: true}
            - {name: imports, mountPath: /etc/starling-imports, readOnly: true}
            {{- if .Values.bootEntry }}
            - {name: boot, mountPath: /etc/starling-boot, readOnly: true}
            {{- end }}
            - {name: run, mountPath: /run/starling}
            - {name: data, mountPath: {{ .Values.dataDir }}}
            # The directory is mounted because containerd recreates its socket when it restarts.
            - {name: socket, mountPath: {{ dir $containerd.socket }}, readOnly: true, mountPropagation: {{ $containerd.mountPropagation | default "HostToContainer" }}}
            - {name: content, mountPath: {{ $containerd.contentPath }}, readOnly: true}
            {{- if $containerd.manageHosts }}
            # "starling check" reads containerd's config.toml, which is usually next to certs.d.
            - {name: containerd-config, mountPath: {{ dir $containerd.certsDir }}, readOnly: true}
            - {name: certs, mountPath: {{ $containerd.certsDir }}}
            {{- end }}
            {{- if $containerd.dockerCerts }}
            - {name: docker-certs, mountPath: /etc/docker/certs.d, readOnly: true}
            {{- end }}
            {{- range $index, $path := keys $kubeletMounts | sortAlpha }}
            - {name: kubelet-{{ $index }}, mountPath: {{ quote $path }}, readOnly: true}
            {{- end }}
            {{- with include "starling.programMount" . }}{{ nindent 12 . }}{{ end }}
            {{- if include "starling.usesProgram" . }}
            - {name: program-parts, mountPath: /opt/starling-parts, readOnly: true}
            {{- end }}
            {{- if .Values.hostCAs }}
            - {name: host-cas, mountPath: /etc/starling-cas, readOnly: true}
            - {name: system-cas, mountPath: /etc/starling-system-cas, readOnly: true}
            {{- end }}
            {{- if .Values.kubeletDir }}
            - {name: pull-records, mountPath: /etc/starling-pull-records, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: config, secret: {secretName: {{ include "starling.name" . }}, defaultMode: 0400}}
        - {name: authority, secret: {secretName: {{ include "starling.authority" . }}, defaultMode: 0400{{ if $kubeletMounts }}, items: [{key: psk, path: psk}]{{ end }}}}
        # "kubectl starling import" writes this ConfigMap. It is outside the release, so that a rollback undoes no import.
        - {name: imports, configMap: {name: starling-imports, optional: true}}
        {{- if .Values.bootEntry }}{{ include "starling.bootVolume" . | nindent 8 }}{{ end }}
        - {name: run, emptyDir: {medium: Memory}}
        - {name: data, hostPath: {path: {{ .Values.dataDir }}, type: DirectoryOrCreate}}
        - {name: socket, hostPath: {path: {{ dir $containerd.socket }}, type: Directory}}
        - {name: content, hostPath: {path: {{ $containerd.contentPath }}, type: Directory}}
        {{- if $containerd.manageHosts }}
        - {name: containerd-config, hostPath: {path: {{ dir $containerd.certsDir }}, type: DirectoryOrCreate}}
        - {name: certs, hostPath: {path: {{ $containerd.certsDir }}, type: DirectoryOrCreate}}
        {{- end }}
        {{- if $containerd.dockerCerts }}
        - {name: docker-certs, hostPath: {path: /etc/docker/certs.d, type: DirectoryOrCreate}}
        {{- end }}
        {{- range $index, $path := keys $kubeletMounts | sortAlpha }}
        - {name: kubelet-{{ $index }}, hostPath: {path: {{ quote $path }}, type: {{ get $kubeletMounts $path }}}}
        {{- end }}
        {{- with include "starling.programVolumes" . }}{{ nindent 8 . }}{{ end }}
        {{- if .Values.hostCAs }}
        - {name: host, hostPath: {path: /, type: Directory}}
        - {name: host-cas, emptyDir: {}}
        # Shows a CA that is added later, unless the directory only links to its bundle.
        - {name: system-cas, hostPath: {path: /etc/ssl/certs, type: DirectoryOrCreate}}
        {{- end }}
        {{- with .Values.kubeletDir }}
        - {name: pull-records, hostPath: {path: {{ printf "%s/image_manager" . | clean | quote }}, type: DirectoryOrCreate}}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
