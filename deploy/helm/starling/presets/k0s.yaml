# k0s. Also set config_path = "/etc/k0s/containerd.d/certs.d" in a drop-in file in /etc/k0s/containerd.d, as in the k0s manual.
containerd:
  socket: /run/k0s/containerd.sock
  contentPath: /var/lib/k0s/containerd/io.containerd.content.v1.content
  certsDir: /etc/k0s/containerd.d/certs.d
