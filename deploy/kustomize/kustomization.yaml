# The Helm chart, rendered with its default values. Create the namespace and the keys first:
#   kubectl create namespace starling
#   kubectl label namespace starling pod-security.kubernetes.io/enforce=privileged \
#     pod-security.kubernetes.io/warn=privileged pod-security.kubernetes.io/audit=privileged
#   starling trust secret | kubectl apply -n starling -f -
# After changing a key that is read only at startup, such as log, restart the pods:
#   kubectl rollout restart -n starling daemonset/starling
namespace: starling
resources: [starling.yaml]
images:
  # Set this to the image that you built from the Dockerfile.
  - {name: starling, newName: registry.example.com/starling, newTag: 0.17.0}
