# Google Kubernetes Engine configures mirrors only through the node pool's containerd configuration.
# Add http://127.0.0.1:5004 there as a host with the pull and resolve capabilities. It serves no private images.
# Its containerd discards layers after unpacking. See docs/install/kubernetes.md#gke.
# With private: credentials, auto or resolveTags: fresh, also list each registry's endpoints. See docs/reference/registries.md#starlings-own-requests.
retainLayers: true
containerd:
  manageHosts: false
ports: {plain: 5004}
