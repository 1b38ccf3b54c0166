import { createHash } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import type { ServiceError } from '@grpc/grpc-js'
import type { ContainerdStoreConfig } from '../../../base/core/config.ts'
import { isDigest } from '../../../base/core/digest.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { expiring, imageLabels } from '../../../base/core/image-labels.ts'
import { formatStoredName, type Reference } from '../../../base/core/reference.ts'
import { type ImagePuller, UnresolvedImageError } from '../../../base/core/spread.ts'
import { ContainerdClient } from './client.ts'
import { collectGarbage } from './image-writer.ts'
import { probeSocket } from './probe.ts'
import type { ImageMessage } from './protocol.ts'
import { createLease, deleteLease, deleteName, maskOf } from './records.ts'
import { criNamespace as namespace, outdatedLabels, pinImage, savePins, syncPins } from './timed-pins.ts'

const leaseLabel = 'starling.io/spread'

/** This machine's platform, and the directory of its hosts.toml files. */
type PullHost = Parameters<ContainerdClient['fetchImage']>[2]

/**
 * Opens a puller that uses CRI. Returns undefined if the CRI plugin is not loaded, or if its namespace is not shared.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function openCriPuller(
  { socket, namespaces }: ContainerdStoreConfig,
  host?: PullHost,
): Promise<ImagePuller | undefined> {
  if (!namespaces.includes(namespace)) return undefined
  await probeSocket(socket)
  using undo = new DisposableStack()
  const client = undo.use(new ContainerdClient(socket))
  const plugins = await client.plugins('io.containerd.grpc.v1')
  if (!plugins.some(({ id, initErr }) => id === 'cri' && initErr === null)) return undefined
  undo.move()
  return { ...criPuller(client), ...(host && { fetchLayers: layerFetcher(client, host) }) }
}

const leaseOf = (reference: Reference) =>
  `starling-spread-${createHash('sha256').update(formatStoredName(reference)).digest('hex').slice(0, 16)}`

function criPuller(client: ContainerdClient): ImagePuller {
  return {
    usesRegistry: true,

    async pull(reference, signal) {
      const name = formatStoredName(reference)
      const lease = leaseOf(reference)
      await createLease(client, namespace, lease, { [leaseLabel]: 'true', ...expiring(Date.now()) })
      const restorePins = await savePins(client)
      signal.throwIfAborted()
      await client.criPull(name, lease, signal).catch((error: unknown) => {
        throw pullError(error, reference)
      })
      const digest = (await client.image(namespace, name))?.target?.digest ?? ''
      if (!isDigest(digest)) throw gone(name)
      await restorePins(digest)
      await deleteLease(client, namespace, lease)
      return digest
    },

    async prepareUndo(reference) {
      const before = await client.images(namespace)
      return async (digest) => {
        // A pull by tag and one by digest have different leases.
        for (const pulled of [reference, { ...reference, tag: undefined, digest }])
          await deleteLease(client, namespace, leaseOf(pulled))
        // A cancelled pull may have completed anyway.
        const added = digest ?? (await client.image(namespace, formatStoredName(reference)))?.target?.digest
        if (added !== undefined) await removeAdded(client, added, before)
        // Containerd can still be writing when a cancelled call returns, and collects nothing that is open.
        for (const pauseMs of [0, 250, 1000])
          await delay(pauseMs).then(() => collectGarbage(client, namespace))
      }
    },

    async keep(reference, digest, untilMs) {
      const name = formatStoredName({
        ...reference,
        digest: reference.tag === undefined ? digest : undefined,
      })
      const known = await client.image(namespace, name)
      const labels = { [imageLabels.managed]: 'managed', ...(known && outdatedLabels(known, digest)) }
      const [same] = await client.images(namespace, `target.digest==${digest}`)
      if (same === undefined) throw gone(name)
      await pinImage(client, digest, same, untilMs)
      const image = { name, labels, target: same.target }
      if (known === undefined) await client.change('imageCreate', { image }, namespace)
      else await client.change('imageUpdate', { image, updateMask: maskOf(labels, 'target') }, namespace)
    },

    syncPins: (nowMs, state) => syncPins(client, nowMs, state),

    async close() {
      client.close()
    },
  }
}

/** Removes a build that was not there `before`, unless it is pinned or has a container. A tag that has moved to it moves back. */
async function removeAdded(
  client: ContainerdClient,
  digest: string,
  before: readonly ImageMessage[],
): Promise<void> {
  if (before.some(({ target }) => target?.digest === digest)) return
  const images = await client.images(namespace, `target.digest==${digest}`)
  if (images.length === 0 || images.some(({ labels }) => labels[imageLabels.pinned])) return
  const filters = images.map(({ name }) => `image==${JSON.stringify(name)}`)
  if ((await client.containers(namespace, filters)).length > 0) return
  for (const { name } of images) {
    const image = before.find((earlier) => earlier.name === name)
    const isStored =
      image?.target && (await client.images(namespace, `target.digest==${image.target.digest}`)).length > 0
    if (isStored) await client.change('imageUpdate', { image, updateMask: maskOf({}, 'target') }, namespace)
    else await deleteName(client, namespace, name)
  }
}

function layerFetcher(client: ContainerdClient, host: PullHost): NonNullable<ImagePuller['fetchLayers']> {
  return async (reference, signal) => {
    const version = await client.version()
    // Containerd 1.x would ignore hosts.toml, and with it the operator's endpoints and credentials.
    if (/^v?1\./.test(version))
      throw new StarlingError(
        'STORE_UNAVAILABLE',
        `that needs containerd 2.0 or later, but this is ${version}`,
      )
    const name = formatStoredName(reference)
    const image = await client.image(namespace, name)
    if (image === undefined) throw gone(name)
    await client.fetchImage(namespace, image, host, signal).catch((error: unknown) => {
      throw pullError(error, reference)
    })
  }
}

function gone(name: string): StarlingError {
  return new StarlingError('STORE_UNAVAILABLE', `${name} was removed from containerd right after the pull`)
}

/** Strips containerd's repetitive prefixes and decides whether a retry could help. */
function pullError(error: unknown, { digest }: Reference): unknown {
  if (!(error instanceof StarlingError)) return error
  const { details = '' } = (error.cause ?? {}) as Partial<ServiceError>
  const why = details
    .replaceAll(
      /(?:rpc error: code = \w+ desc = |failed to (?:pull and unpack|resolve|copy|pull)[^:]*?"[^"]*": )/g,
      '',
    )
    .replaceAll(/\s+/g, ' ')
    .trim()
  if (why === '') return error
  // A pull by digest is worth retrying, because a peer may announce the image a moment later.
  const isRefused = digest === undefined && /not found|denied|authori[sz]|\b(?:40[13]|429)\b/i.test(why)
  const code = isRefused || why.includes('no match for platform') ? 'NOT_FOUND' : 'STORE_UNAVAILABLE'
  const PullError = details.includes('failed to resolve') ? UnresolvedImageError : StarlingError
  return new PullError(code, `containerd could not pull the image: ${why.slice(0, 300)}`, {
    cause: error,
  })
}
