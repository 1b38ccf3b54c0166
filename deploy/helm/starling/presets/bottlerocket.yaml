# Bottlerocket configures mirrors only through its own settings. Add each registry to the nodes' user data:
#   [[settings.container-registry.mirrors]]
#   registry = "docker.io"
#   endpoint = ["http://127.0.0.1:5004"]
# This listener serves no private images. See docs/install/kubernetes.md#platforms-that-configure-containerd.
# With private: credentials, auto or resolveTags: fresh, also list each registry's endpoints. See docs/reference/registries.md#starlings-own-requests.
containerd:
  manageHosts: false
ports: {plain: 5004}
