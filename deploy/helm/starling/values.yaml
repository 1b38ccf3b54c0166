# Starling's container image.
image:
  # An image from the Dockerfile. It is required unless you use `kubectl starling install`.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  # A digest (sha256:…) to use instead of the tag.
  digest: ""
  pullPolicy: IfNotPresent
# Without image.repository, Starling runs on the Node.js image. `kubectl starling install` stores the program in ConfigMaps,
# and sets digest, parts and version here.
program:
  # The official image, or a mirror of it. Without a tag or digest, nodeTag applies.
  nodeImage: docker.io/library/node
  nodeTag: 26.15.1-bookworm-slim
# Secrets for pulling Starling's own image.
imagePullSecrets: []

# Stop Starling on all nodes, and keep its data. `kubectl starling pause` does the same without this value.
paused: false

# The mirrors section of registries.yaml. Only these registries are shared. If empty, all registries are shared.
# To add settings for one registry and still share the others, also write "*": {}.
mirrors: {}
# Without containerd.manageHosts: containerd's endpoints for each shared registry for which mirrors lists none. It shares no further
# registry. The presets for GKE and Bottlerocket list common public registries.
registryEndpoints: {}
# The configs section of registries.yaml: registry credentials and TLS settings. It is stored in a Secret.
registryConfigs: {}
# Trust the CAs of each node's operating system and hosts.toml files, and use the proxy of containerd's systemd service. An init
# container copies them from a read-only mount of the host.
hostCAs: true
# The kubelet's root directory, such as /var/lib/kubelet. If it is set, the pod mounts its image_manager read-only, so that
# "kubectl starling rehearse" can apply the credential checks of Kubernetes 1.35 to the images on a node.
kubeletDir: ""
# Regular expressions for registry/repository:tag. Matching images are neither advertised nor served.
excludeReferences: []
# The images whose pulls the upstream registry authorizes using the pod's credentials: credentials (all that were neither imported
# nor served anonymously), or a list such as [registry.example.com, docker.io/mycompany]. With [], any pod can pull any image.
private: credentials
# Exceptions to private, which any pod may pull from peers: imports (imported images; true by default only with credentials),
# repositories (a list of prefixes) and duringOutage (private images while their registry is down).
# duringOutage: namespaces serves them only to the namespaces that have run them, and lets Starling list pods and read namespaces.
public: {repositories: [], duringOutage: namespaces}
# Whether tags are resolved from peers: current (after a check at the registry, or if it is unavailable), true (without a check),
# false, or a map by registry, in which "*" defaults to current.
resolveTags: current
# Keep copies of the images that have run, so that they can start again without their registry. The budget is a share of each node's
# image disk, or a size. Add evictionPercent if the kubelet does not evict at 85 %, and maxPerNode for over 2,000 copies on a node.
keepUsed: {enabled: true, period: 35d, copies: 2, budget: 10%, exclude: [], crossZones: false}
# Once the first pod of a rolling update has its image, unpack it on the workload's other nodes. The pods may then list pods.
# Add kinds: [DaemonSet, StatefulSet] to skip Deployments, whose new pods often go to other nodes.
prefetch: {enabled: false}
# Keep the layers of shared images on nodes whose containerd discards them after unpacking. This takes the download size of each image.
# `kubectl starling install` enables it if it finds such a node.
retainLayers: false
# Let a lazy snapshotter (SOCI or stargz) mount layers from peers. Its running containers then depend on Starling.
lazyPulls: false
# Additional config.yaml keys, such as transfer or log. They override the chart's settings. Pods reload changes within
# two minutes, and restart for keys that are read only at startup.
config: {}

# Containerd's paths on the nodes. The presets directory has values for common distributions.
containerd:
  socket: /run/containerd/containerd.sock
  # For the socket's directory. Set None if it is not on a shared mount, as on hosts without systemd.
  mountPropagation: HostToContainer
  contentPath: /var/lib/containerd/io.containerd.content.v1.content
  namespaces: [k8s.io]
  # The directory of the hosts.toml files. It must match containerd's config_path.
  certsDir: /etc/containerd/certs.d
  # Add the mirror to the files in certsDir when a pod starts, and remove it when the pod stops.
  manageHosts: true
  # Carry registry settings from /etc/docker/certs.d over to certsDir. Enable this if config_path used to include both.
  dockerCerts: false

# Host ports on every node.
ports:
  # The registry API (TCP). Starling's usual port, 6443, would conflict with the Kubernetes API server.
  registry: 5002
  # Membership and catalog gossip (TCP and UDP).
  p2p: 5001
  # /healthz, /readyz and /metrics, over plain HTTP.
  health: 5003
  # Also serve the mirror over plain HTTP on 127.0.0.1, if containerd cannot be given a client certificate.
  plain: null
  # The registry API for new nodes (TCP). It is open only with bootEntry.
  boot: 5005

# Let the pods list EndpointSlices, to report missing nodes and to find peers while cluster DNS fails.
peersFromApi: true
# Also use each Node's ExternalIP, for sites that cannot reach each other's internal addresses. This allows the pods to get
# and list Nodes.
externalIP: false

# The data directory on each node. The pod mounts it at the same path.
dataDir: /var/lib/starling

trust:
  # self-issued: every node has the keys of Starling's CAs, and issues its own certificates.
  # kubelet: every node uses its kubelet's certificates, and the Secret holds only the pre-shared key.
  certificates: self-issued
  # The kubelet's files on the nodes: serverCa, clientCa, servingCert, servingKey, clientCert and clientKey. They default to
  # kubeadm's paths. Set loopback to true if the serving certificate is valid for 127.0.0.1.
  kubelet: {}
  # A Secret as printed by `starling trust secret`. If empty, a Job creates one, which Helm never changes or deletes.
  existingSecret: ""

# Let new nodes pull from the other nodes before their own Starling runs, through a NodePort. `kubectl starling boot-config` prints
# the settings for a node pool.
bootEntry: false
# The NodePort of bootEntry. If unset, Kubernetes chooses one each time it creates the Service.
bootNodePort: null

# The key of a taint that each pod removes from its own Node once it can pull from peers. Your node pools must set it.
# The value true means startup-taint.cluster-autoscaler.kubernetes.io/starling. Requires Kubernetes 1.30 or later.
startupTaint: false
# How long a pod waits for its peers and the catalog before it removes the taint anyway.
startupTaintTimeout: 30s

# The node label that contains the zone. Kubernetes 1.35 and later copy the default label to pods.
zoneLabel: topology.kubernetes.io/zone
# Read zoneLabel from the Node, for older clusters, a custom label, or new nodes that are labelled after their pods are
# scheduled. This allows the pods to get Nodes. startupTaint implies it.
zoneFromNode: false

# Overrides the release namespace, for use as a subchart.
namespaceOverride: ""
# For a system-* class, the chart also creates the ResourceQuota that GKE and some other clusters require.
priorityClassName: system-node-critical
# Where SELinux is enforced, only the type spc_t may connect to containerd.
seLinuxOptions: {type: spc_t, level: s0}
# By default, Starling runs on every Linux node regardless of taints.
tolerations: [{operator: Exists}]
nodeSelector: {kubernetes.io/os: linux}
# The chart also excludes virtual nodes, such as Fargate's, the nodes in skippedNodes, and with manageHosts those of EKS Auto Mode.
affinity: {}
# Names of nodes that cannot run Starling. Each run of "kubectl starling install" inspects them again, and replaces this list.
skippedNodes: []
# rollingUpdate.maxUnavailable defaults to 2, or to 10% if Helm finds more than 20 nodes. Dead nodes count towards it.
updateStrategy: {type: RollingUpdate}
terminationGracePeriodSeconds: 30
# The timing of the probes. The startup probe passes when the start is complete, and allows it 20 minutes.
startupProbe: {periodSeconds: 2, timeoutSeconds: 10, failureThreshold: 600}
readinessProbe: {periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 3}
livenessProbe: {periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 6}
# On a node whose pods use all CPUs, the CPU request determines how quickly Starling responds to containerd.
# Reported memory use includes the page cache of served layers, which the kernel reclaims at the limit.
resources:
  requests: {cpu: 100m, memory: 128Mi}
  limits: {memory: 512Mi}
# A VerticalPodAutoscaler, created only if its CRD is installed.
verticalPodAutoscaler:
  enabled: false
  updateMode: Initial
  minAllowed: {memory: 128Mi}
  maxAllowed: {}
podAnnotations: {}
podLabels: {}
# Labels for every object that the chart creates.
commonLabels: {}
# Additional environment variables, such as HTTPS_PROXY. See docs/guides/proxy.md for proxies and company CAs.
extraEnv: []
extraInitContainers: []
extraVolumes: []
extraVolumeMounts: []

# A PodMonitor for the Prometheus Operator. Monitors and rules are created only if their CRDs are installed.
# With `helm template`, pass --api-versions monitoring.coreos.com/v1/PodMonitor, or the corresponding kind.
podMonitor:
  enabled: false
  interval: 30s
  labels: {}
# An alternative to podMonitor.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
# A PrometheusRule with Starling's alerts.
prometheusRule:
  enabled: false
  labels: {}

# A ConfigMap with the Grafana dashboard. Grafana's sidecar discovers it by its labels.
dashboard:
  enabled: false
  labels: {grafana_dashboard: "1"}
  annotations: {}

# Do not set this. Its absence shows the chart that `--reuse-values` has carried over the defaults of an earlier chart.
defaultsRevision: 1
