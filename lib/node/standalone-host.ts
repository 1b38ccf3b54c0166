// Finds out whether this node is a standalone host. Without a kubelet, a pull has one set of credentials, and no retry.

import { lstat, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { NodeConfig } from '../base/core/config.ts'
import { deploymentKind } from '../base/system/deployment-kind.ts'
import { isMissing } from '../base/system/is-missing.ts'
import { shareReads } from '../base/system/shared-reads.ts'
import { upTo } from '../base/system/within.ts'

const timeoutMs = 2_000

/** A distribution installs one of these before its kubelet first starts. */
const kubeletPaths = [
  ...['kubelet', 'k0s', 'rancher/k3s', 'rancher/rke2'].map((name) => `/var/lib/${name}`),
  '/var/snap/microk8s',
  '/etc/kubernetes/manifests',
  ...['/usr/bin', '/usr/local/bin', '/opt/bin', '/opt/rke2/bin'].flatMap((dir) =>
    ['kubelet', 'k0s', 'k3s', 'rke2'].map((program) => `${dir}/${program}`),
  ),
]

export interface StandaloneHostOptions {
  readonly store: NodeConfig['store']
  /** Starling may list this node's pods. */
  readonly hasPods: boolean
  /** The directory below which the host's files are. */
  readonly root?: string
}

/** Each fact must be known: a file that cannot be examined, or a containerd that does not respond, counts as a kubelet. */
export class StandaloneHost {
  readonly #options: StandaloneHostOptions
  readonly #read = shareReads(() => this.#hasNoKubelet())

  constructor(options: StandaloneHostOptions) {
    this.#options = options
  }

  /** False if Starling runs in a container, where it cannot see the host's files. Starling's image and Podman set that variable. */
  get isPossible(): boolean {
    const { store, hasPods } = this.#options
    return !hasPods && store.type === 'containerd' && deploymentKind() !== 'pod' && !process.env.container
  }

  /** Reads the current facts. Never rejects. */
  async check(): Promise<boolean> {
    return this.isPossible && (await upTo(timeoutMs, this.#read())) === true
  }

  async #hasNoKubelet(): Promise<boolean> {
    const { store, root = '/' } = this.#options
    const absent = await Promise.all(kubeletPaths.map((path) => isMissing(join(root, path), lstat)))
    if (store.type !== 'containerd' || absent.includes(false)) return false
    const { readPodFacts } = await import('../adapters/stores/containerd/cri-pods.ts')
    const { hasSandboxes, pidns } = await readPodFacts(store.socket)
    // A kubelet in any other place creates a pod's sandbox before it pulls the pod's images.
    if (hasSandboxes) return false
    // The files count only if Starling runs beside containerd. Version 1.6 does not report its PID namespace.
    return !pidns || pidns === (await stat('/proc/self/ns/pid')).ino
  }
}
