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
  /** Default: `config.toml`. */
  readonly configName?: string
  /** Containerd discards layers after unpacking, and has these settings instead of a `config_path` in `configDir`. */
  readonly discarding?: {
    /** The format of its file. Version 3 needs containerd 2.x. */
    readonly version: 2 | 3
    readonly configPath: string | undefined
    readonly usesLocalPull?: boolean
  }
  /** The distribution configures and starts containerd and the kubelet itself. The machine gets these files below /etc instead. */
  readonly ownFiles?: Readonly<Record<string, string>>
  /** The directory of containerd's programs. Default: those on `PATH`. */
  readonly binDir?: string | undefined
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

/** The image settings that nodeadm writes on EKS: version 2 for containerd 1.7, and version 3 for 2.x. */
export const eksLayout = (version: 2 | 3): Layout => ({
  ...standardLayout,
  discarding: { version, configPath: '/etc/containerd/certs.d:/etc/docker/certs.d' },
})

export const talosLayout: Layout = {
  ...standardLayout,
  configDir: '/etc/cri/conf.d',
  configName: 'cri.toml',
  start: 'keep containerd containerd --config /etc/cri/conf.d/cri.toml &',
  discarding: { version: 3, configPath: '/etc/cri/conf.d/hosts', usesLocalPull: true },
}

/** Kind sets no `config_path`, which has a default only from containerd 2.2. */
export const kindLayout: Layout = { ...standardLayout, discarding: { version: 2, configPath: undefined } }
