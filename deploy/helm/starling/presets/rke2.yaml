# RKE2. Its embedded registry mirror uses port 5001 when enabled, so Starling uses 5011 (TCP and UDP).
containerd:
  socket: /run/k3s/containerd/containerd.sock
  contentPath: /var/lib/rancher/rke2/agent/containerd/io.containerd.content.v1.content
  certsDir: /var/lib/rancher/rke2/agent/etc/containerd/certs.d
ports: {p2p: 5011}
# These paths apply with trust.certificates=kubelet.
trust:
  kubelet:
    serverCa: /var/lib/rancher/rke2/agent/server-ca.crt
    clientCa: /var/lib/rancher/rke2/agent/client-ca.crt
    servingCert: /var/lib/rancher/rke2/agent/serving-kubelet.crt
    servingKey: /var/lib/rancher/rke2/agent/serving-kubelet.key
    clientCert: /var/lib/rancher/rke2/agent/client-kubelet.crt
    clientKey: /var/lib/rancher/rke2/agent/client-kubelet.key
    loopback: true
