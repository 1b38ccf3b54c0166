// Unpacks layers the way a pull does, without an image. A later pull finds each snapshot under its chain ID, and trusts it unseen.

import { randomBytes } from 'node:crypto'
import { type ServiceError, status } from '@grpc/grpc-js'
import type { Digest } from '../../../base/core/digest.ts'
import { describeError, StarlingError } from '../../../base/core/errors.ts'
import type { ImageTarget } from '../../../base/core/image-writer.ts'
import { hasChange, parseRelease } from '../../../base/core/versions.ts'
import {
  type ContainerdClient,
  callBounds,
  ignoring,
  isAlreadyStored,
  isNotFound,
  toUnavailable,
} from './client.ts'
import { type Method, methodOf } from './protocol.ts'
import { criNamespace } from './timed-pins.ts'

/** A layer, and the snapshot that it yields on top of its parent (OCI image specification, "Layer ChainID"). */
export interface ChainedLayer extends ImageTarget {
  readonly diffId: Digest
  readonly chainId: Digest
  readonly parentId: Digest | undefined
}

/** The snapshotter `native` copies the parent's files, and a commit measures the new ones. */
const snapshotTimeoutMs = 600_000
const applyTimeoutMs = 3_600_000
/** These results say nothing about a layer. */
const interruptions = [status.CANCELLED, status.UNAVAILABLE, status.DEADLINE_EXCEEDED]

const service = 'containerd.services.snapshots.v1.Snapshots'
const methods = {
  prepare: methodOf<object, { mounts: readonly Uint8Array[] }>(service, 'Prepare'),
  commit: methodOf(service, 'Commit'),
  remove: methodOf(service, 'Remove'),
  stat: methodOf(service, 'Stat'),
  usage: methodOf<object, { size: number }>(service, 'Usage'),
  list: methodOf(service, 'List'),
  apply: methodOf<object, { applied: { digest: string } | null }>(
    'containerd.services.diff.v1.Diff',
    'Apply',
  ),
}

/**
 * Why a node cannot unpack ahead of a pull, or undefined if it can. Containerd ignores `sync_fs` before 1.7.14, so a power cut could
 * leave a committed snapshot incomplete. Before 1.7.17, a pull does not lease the snapshots that it reuses, so a release could fail it.
 */
export function unpackObstacle(version: string, snapshotter: string): string | undefined {
  if (!hasChange(parseRelease(version) ?? [0, 0], [1, 7, 17]))
    return `containerd ${version} is older than 1.7.17`
  return snapshotter === 'overlayfs' || snapshotter === 'native'
    ? undefined
    : `the snapshotter ${snapshotter} is not supported`
}

/** One snapshotter in the namespace of Kubernetes. Failed calls throw StarlingError STORE_UNAVAILABLE. */
export class Snapshots {
  readonly #client: ContainerdClient
  readonly #snapshotter: string

  constructor(client: ContainerdClient, snapshotter: string) {
    this.#client = client
    this.#snapshotter = snapshotter
  }

  async has(key: Digest): Promise<boolean> {
    const stat = this.#client.unary(methods.stat, { snapshotter: this.#snapshotter, key }, criNamespace)
    return (await stat.catch(ignoring(isNotFound))) !== undefined
  }

  async sizeBytes(key: Digest): Promise<number> {
    const request = { snapshotter: this.#snapshotter, key }
    return (await this.#client.unary(methods.usage, request, criNamespace)).size
  }

  /** When a pull has last begun one of its unfinished layers, in Unix milliseconds. An interrupted pull can leave such a layer behind. */
  async lastExtractionMs(): Promise<number> {
    const request = { snapshotter: this.#snapshotter, filters: ['kind==active,name~="^extract-"'] }
    const stream = this.#client.stream(methods.list, request, criNamespace, callBounds.unaryTimeoutMs)
    const messages: { info: { createdAt: { seconds: number } | null }[] }[] = await stream
      .toArray()
      .catch((error) => Promise.reject(toUnavailable(error)))
    const times = messages.flatMap(({ info }) => info.map(({ createdAt }) => createdAt?.seconds ?? 0))
    return 1000 * times.reduce((latest, time) => Math.max(latest, time), 0)
  }

  /**
   * Unpacks a stored blob. The snapshot gets its chain ID only once its files are verified and on the disk. Until then it has a
   * random key, so nothing ever continues an interrupted attempt.
   * @throws StarlingError STORE_INVALID if the layer cannot be unpacked, or does not have its diff ID
   */
  async unpack(layer: ChainedLayer, lease: string, signal: AbortSignal): Promise<void> {
    const { mediaType, digest, sizeBytes: size, diffId, chainId, parentId: parent } = layer
    const [client, snapshotter] = [this.#client, this.#snapshotter]
    const key = `starling-prefetch-${randomBytes(12).toString('hex')}`
    const labels = { 'containerd.io/snapshot.ref': chainId }
    // Containerd may complete a cancelled Prepare after the removal below, so only Apply is cancelled.
    const change = <A extends object>(method: Method<object, A>, request: object) => {
      signal.throwIfAborted()
      const named = { snapshotter, key, labels, ...request }
      return client.unary(method, named, criNamespace, snapshotTimeoutMs, lease)
    }
    try {
      const { mounts } = await change(methods.prepare, { parent })
      signal.throwIfAborted()
      const request = { diff: { mediaType, digest, size }, mounts, syncFs: true }
      const applying = client.unary(methods.apply, request, criNamespace, applyTimeoutMs, lease, signal)
      const { applied } = await applying.catch((error: unknown) => {
        const { code } = ((error instanceof StarlingError && error.cause) || {}) as Partial<ServiceError>
        if (code === undefined || interruptions.includes(code)) throw error
        throw new StarlingError('STORE_INVALID', `cannot unpack the layer ${digest}: ${describeError(error)}`)
      })
      if (applied?.digest !== diffId) {
        const found = applied?.digest ?? 'nothing'
        throw new StarlingError(
          'STORE_INVALID',
          `the layer ${digest} unpacks to ${found} instead of ${diffId}`,
        )
      }
      await change(methods.commit, { name: chainId })
    } catch (error) {
      // If this fails too, the snapshot goes with the lease.
      await client.unary(methods.remove, { snapshotter, key }, criNamespace).catch(() => {})
      const isUnpackedByPull =
        error instanceof StarlingError && isAlreadyStored(error.cause) && (await this.has(chainId))
      if (!isUnpackedByPull) throw error
    }
  }
}
