# Bottlerocket configures mirrors only through its own settings.
# Add the listener http://127.0.0.1:5004 there exactly as in docs/install/kubernetes.md#bottlerocket. It serves no private images.
# With private: credentials, auto or resolveTags: fresh, also list each registry's endpoints. See docs/reference/registries.md#starlings-own-requests.
containerd:
  manageHosts: false
ports: {plain: 5004}
