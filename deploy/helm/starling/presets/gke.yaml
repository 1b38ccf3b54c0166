# Google Kubernetes Engine configures mirrors only through the node pool's containerd configuration.
# Add the listener http://127.0.0.1:5004 there exactly as in docs/install/kubernetes.md#gke. It serves no private images.
# GKE's containerd discards layers after unpacking.
# With private: credentials, auto or resolveTags: fresh, also list each registry's endpoints. See docs/reference/registries.md#starlings-own-requests.
retainLayers: true
containerd:
  manageHosts: false
ports: {plain: 5004}
