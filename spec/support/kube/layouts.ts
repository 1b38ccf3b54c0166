/** Where a distribution keeps containerd's files. */
export interface Layout {
  readonly root: string
  readonly socket: string
  /** The directory of `config.toml` and `certs.d`. */
  readonly configDir: string
  /** Shell commands that start containerd and its companions. `keep NAME COMMAND` runs a command as a service. */
  readonly start: string
  /** With `external`, the kubelet leaves the addresses of its Node to a cloud controller. */
  readonly cloudProvider?: 'external'
}

export const standardLayout: Layout = {
  root: '/var/lib/containerd',
  socket: '/run/containerd/containerd.sock',
  configDir: '/etc/containerd',
  start: 'keep containerd containerd &',
}

/** The paths of K3s or RKE2, with upstream containerd. */
function rancherLayout(dataDir: string): Layout {
  return {
    root: `${dataDir}/agent/containerd`,
    socket: '/run/k3s/containerd/containerd.sock',
    configDir: `${dataDir}/agent/etc/containerd`,
    start: `keep containerd containerd --config ${dataDir}/agent/etc/containerd/config.toml &`,
    cloudProvider: 'external',
  }
}

export const k3sLayout = rancherLayout('/var/lib/rancher/k3s')
/** With a data directory other than the default. */
export const rke2Layout = rancherLayout('/var/lib/data/rke2')
