---
# Source: starling/templates/daemonset.yaml
# Some clusters, including GKE, admit pods of this priority class only if a quota covers it.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: starling
  namespace: starling
  labels:
    app.kubernetes.io/name: starling
    app.kubernetes.io/instance: "starling"
    app.kubernetes.io/version: "0.17.0"
    app.kubernetes.io/managed-by: Helm
spec:
  hard: {pods: 1M}
  scopeSelector:
    matchExpressions: [{scopeName: PriorityClass, operator: In, values: [system-node-critical]}]
---
# Source: starling/templates/daemonset.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: starling
  namespace: starling
  labels:
    app.kubernetes.io/name: starling
    app.kubernetes.io/instance: "starling"
    app.kubernetes.io/version: "0.17.0"
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false
---
# Source: starling/templates/secret.yaml
apiVersion: v1
kind: Secret
metadata:
  name: starling
  namespace: starling
  labels:
    app.kubernetes.io/name: starling
    app.kubernetes.io/instance: "starling"
    app.kubernetes.io/version: "0.17.0"
    app.kubernetes.io/managed-by: Helm
type: Opaque
stringData:
  config.yaml: |
    # revision: 0d27a98f031a
    bootstrap:
    - starling-nodes:5001
    certsDir: /etc/containerd/certs.d
    dataDir: /var/lib/starling
    excludeReferences: []
    health:
      listen: '*:5003'
      metrics: true
    keepUsed:
      budget: 10%
      copies: 2
      crossZones: false
      enabled: true
      exclude: []
      period: 35d
    manageHosts: true
    node:
      name: ${NODE_NAME}
      zone: ${NODE_ZONE:-}
    p2p:
      advertise: ${NODE_IP}
      listen: '*:5001'
    private: credentials
    public:
      duringOutage: namespaces
      repositories: []
    registries: /etc/starling/registries.yaml
    registry:
      listen: '*:5002'
    removeHostsAtStop: true
    resolveTags: current
    store:
      contentPath: /var/lib/containerd/io.containerd.content.v1.content
      namespaces:
      - k8s.io
      socket: /run/containerd/containerd.sock
      type: containerd
    trust:
      authority: /etc/starling-authority
  registries.yaml: |
    configs: {}
    mirrors:
      '*': {}
---
# Source: starling/templates/node-access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: starling.starling
  labels:
    app.kubernetes.io/name: starling
    app.kubernetes.io/instance: "starling"
    app.kubernetes.io/version: "0.17.0"
    app.kubernetes.io/managed-by: Helm
rules:
  # RBAC cannot restrict a list to the pods of one node.
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [namespaces], verbs: [get]}
---
# Source: starling/templates/node-access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: starling.starling
  labels:
    app.kubernetes.io/name: starling
    app.kubernetes.io/instance: "starling"
    app.kubernetes.io/version: "0.17.0"
    app.kubernetes.io/managed-by: Helm
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: starling.starling}
subjects:
  - {kind: ServiceAccount, name: "starling", namespace: "starling"}
---
# Source: starling/templates/peer-access.yaml
# The EndpointSlices name the expected nodes, and the peers' addresses while cluster DNS fails.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: starling
  namespace: starling
  labels:
    app.kubernetes.io/name: starling
    app.kubernetes.io/instance: "starling"
    app.kubernetes.io/version: "0.17.0"
    app.kubernetes.io/managed-by: Helm
rules:
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]}
---
# Source: starling/templates/peer-access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: starling
  namespace: starling
  labels:
    app.kubernetes.io/name: starling
    app.kubernetes.io/instance: "starling"
    app.kubernetes.io/version: "0.17.0"
    app.kubernetes.io/managed-by: Helm
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "starling"}
subjects:
  - {kind: ServiceAccount, name: "starling", namespace: "starling"}
---
# Source: starling/templates/daemonset.yaml
# Nodes discover their peers through the DNS name of this headless Service.
apiVersion: v1
kind: Service
metadata:
  name: starling-nodes
  namespace: starling
  labels:
    app.kubernetes.io/name: starling
    app.kubernetes.io/instance: "starling"
    app.kubernetes.io/version: "0.17.0"
    app.kubernetes.io/managed-by: Helm
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: starling
    app.kubernetes.io/instance: "starling"
  ports:
    - {name: p2p, port: 5001}
    - {name: health, port: 5003}
---
# Source: starling/templates/daemonset.yaml
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: starling
  namespace: starling
  labels:
    app.kubernetes.io/name: starling
    app.kubernetes.io/instance: "starling"
    app.kubernetes.io/version: "0.17.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    starling/keys-outside-release: "true"
    # "kubectl starling uninstall" releases the pins of the pod's images through this socket.
    starling/pin-socket: "/run/containerd/containerd.sock"
    # "kubectl starling pause" can remove the mirror entries that a crashed pod has left.
    starling/withdraws: "true"
    starling/config-revision: "0d27a98f031a"
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: starling
      app.kubernetes.io/instance: "starling"
  updateStrategy:
    rollingUpdate:
      maxUnavailable: 2
    type: RollingUpdate
  template:
    metadata:
      labels:
        app.kubernetes.io/name: starling
        app.kubernetes.io/instance: "starling"
        app.kubernetes.io/version: "0.17.0"
        app.kubernetes.io/managed-by: Helm
      annotations:
        kubectl.kubernetes.io/default-container: starling
        checksum/config: 741a46fceedaaa6f0da3704cae71ca52560d2e9e8a6d5479328af1f06311d9c1
    spec:
      serviceAccountName: starling
      automountServiceAccountToken: true
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      # As for containerd, a registry's name must be tried before the search domains, which may have wildcard records.
      # The bootstrap name has no dot, so it is still tried in this namespace first.
      dnsConfig:
        options: [{name: ndots, value: "1"}]
      priorityClassName: "system-node-critical"
      tolerations:
        - operator: Exists
      nodeSelector:
        kubernetes.io/os: linux
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: eks.amazonaws.com/compute-type
                operator: NotIn
                values:
                - fargate
                - auto
              - key: type
                operator: NotIn
                values:
                - virtual-kubelet
      terminationGracePeriodSeconds: 30
      # Root owns containerd's socket and content store. The agent needs no capabilities.
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
        seLinuxOptions:
          level: s0
          type: spc_t
      initContainers:
        # The paths differ between nodes, and a missing one would keep the pod from starting, so the files are copied.
        # Like containerd, this container can read a file in a user's private directory.
        - name: host-cas
          image: starling:0.17.0
          imagePullPolicy: IfNotPresent
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              add:
              - DAC_READ_SEARCH
              drop:
              - ALL
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
          args: [installer, copy-cas, "/etc/containerd/certs.d", /etc/starling-cas]
          volumeMounts:
            - {name: host, mountPath: /host, readOnly: true}
            - {name: host-cas, mountPath: /etc/starling-cas}
      containers:
        - name: starling
          image: "starling:0.17.0"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 100m
              memory: 128Mi
          args:
            - agent
            - --config
            - /etc/starling/config.yaml
            - --list-pods
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: STARLING_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: STARLING_POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: STARLING_IMPORTS_DIR, value: /etc/starling-imports}
            # With --external-ip, the agent replaces this value if its Node has an ExternalIP.
            - {name: NODE_EXTERNAL_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: STARLING_PEER_SERVICE, value: $(STARLING_POD_NAMESPACE)/starling-nodes}
            - {name: NODE_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: STARLING_HOST_CA_DIR, value: /etc/starling-cas}
            - {name: SSL_CERT_FILE, value: /etc/starling-cas/system.pem}
            - {name: SSL_CERT_DIR, value: "/etc/ssl/certs:/etc/starling-system-cas"}
          ports:
            - {name: p2p, containerPort: 5001}
            - {name: p2p-udp, containerPort: 5001, protocol: UDP}
            - {name: registry, containerPort: 5002}
            - {name: health, containerPort: 5003}
          livenessProbe:
            failureThreshold: 6
            httpGet:
              path: /healthz
              port: health
            periodSeconds: 10
            timeoutSeconds: 10
          readinessProbe:
            failureThreshold: 3
            httpGet:
              path: /readyz
              port: health
            periodSeconds: 10
            timeoutSeconds: 10
          startupProbe:
            failureThreshold: 600
            httpGet:
              path: /healthz?started
              port: health
            periodSeconds: 2
            timeoutSeconds: 10
          volumeMounts:
            - {name: config, mountPath: /etc/starling, readOnly: true}
            - {name: authority, mountPath: /etc/starling-authority, readOnly: true}
            - {name: imports, mountPath: /etc/starling-imports, readOnly: true}
            - {name: run, mountPath: /run/starling}
            - {name: data, mountPath: /var/lib/starling}
            # The directory is mounted because containerd recreates its socket when it restarts.
            - {name: socket, mountPath: /run/containerd, readOnly: true, mountPropagation: HostToContainer}
            - {name: content, mountPath: /var/lib/containerd/io.containerd.content.v1.content, readOnly: true}
            # "starling check" reads containerd's config.toml, which is usually next to certs.d.
            - {name: containerd-config, mountPath: /etc/containerd, readOnly: true}
            - {name: certs, mountPath: /etc/containerd/certs.d}
            - {name: host-cas, mountPath: /etc/starling-cas, readOnly: true}
            - {name: system-cas, mountPath: /etc/starling-system-cas, readOnly: true}
      volumes:
        - {name: config, secret: {secretName: starling, defaultMode: 0400}}
        - {name: authority, secret: {secretName: starling-authority, defaultMode: 0400}}
        # "kubectl starling import" writes this ConfigMap. It is outside the release, so that a rollback undoes no import.
        - {name: imports, configMap: {name: starling-imports, optional: true}}
        - {name: run, emptyDir: {medium: Memory}}
        - {name: data, hostPath: {path: /var/lib/starling, type: DirectoryOrCreate}}
        - {name: socket, hostPath: {path: /run/containerd, type: Directory}}
        - {name: content, hostPath: {path: /var/lib/containerd/io.containerd.content.v1.content, type: Directory}}
        - {name: containerd-config, hostPath: {path: /etc/containerd, type: DirectoryOrCreate}}
        - {name: certs, hostPath: {path: /etc/containerd/certs.d, type: DirectoryOrCreate}}
        - {name: host, hostPath: {path: /, type: Directory}}
        - {name: host-cas, emptyDir: {}}
        # Shows a CA that is added later, unless the directory only links to its bundle.
        - {name: system-cas, hostPath: {path: /etc/ssl/certs, type: DirectoryOrCreate}}
