# Talos Linux. Its containerd discards layers after unpacking. Its SELinux must be permissive, which is the default.
retainLayers: true
containerd:
  certsDir: /etc/cri/conf.d/hosts
