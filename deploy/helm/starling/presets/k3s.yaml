# K3s. Its embedded registry mirror uses port 5001 when enabled, so Starling uses 5011 (TCP and UDP).
containerd:
  socket: /run/k3s/containerd/containerd.sock
  contentPath: /var/lib/rancher/k3s/agent/containerd/io.containerd.content.v1.content
  certsDir: /var/lib/rancher/k3s/agent/etc/containerd/certs.d
ports: {p2p: 5011}
# These paths apply with trust.certificates=kubelet.
trust:
  kubelet:
    serverCa: /var/lib/rancher/k3s/agent/server-ca.crt
    clientCa: /var/lib/rancher/k3s/agent/client-ca.crt
    servingCert: /var/lib/rancher/k3s/agent/serving-kubelet.crt
    servingKey: /var/lib/rancher/k3s/agent/serving-kubelet.key
    clientCert: /var/lib/rancher/k3s/agent/client-kubelet.crt
    clientKey: /var/lib/rancher/k3s/agent/client-kubelet.key
    loopback: true
