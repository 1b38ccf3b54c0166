import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { styleText } from 'node:util'
import { digestHex } from '../../lib/base/core/digest.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { formatSize } from '../../lib/base/core/units.ts'
import type { ClusterNode } from '../../spec/support/cluster/node-process.ts'
import type { Cluster } from '../../spec/support/cluster.ts'
import { buildImage, type TestImage } from '../../spec/support/oci-image.ts'
import type { SlowRegistry } from '../../spec/support/slow-registry.ts'
import type { Frame, Screen } from './screen.ts'
import type { DemoStores, Way } from './stores.ts'

/** An image with its fully qualified name. */
export interface DemoImage {
  readonly name: string
  readonly image: TestImage
  readonly sizeBytes: number
}

/** The result of one round of pulls. */
export interface Measured {
  readonly seconds: number
  /** Bytes that the registry sent during the round. */
  readonly sentBytes: number
}

export interface Scene {
  readonly screen: Screen
  readonly registry: SlowRegistry
  /** The registry's host name in image references. */
  readonly registryName: string
  readonly stores: DemoStores
  readonly image: DemoImage
  readonly cluster: Cluster
}

/** The overhead of a tar archive with a single file. */
const tarSizeBytes = 1536

/** Makes an image with layers of these sizes, and puts it into the registry. `path` is `repository:tag`. */
export async function publish(
  registry: SlowRegistry,
  registryName: string,
  path: string,
  layersMib: readonly number[],
): Promise<DemoImage> {
  const image = await buildImage({
    seed: path,
    layers: layersMib.map((size) => ({ sizeBytes: size * 2 ** 20 - tarSizeBytes })),
  })
  await registry.add(path, image)
  const sizeBytes = [...image.blobs.values()].reduce((sum, { descriptor }) => sum + descriptor.size, 0)
  return { name: `${registryName}/${path}`, image, sizeBytes }
}

interface Runner {
  readonly node: ClusterNode
  /** The source of the largest blob seen so far. */
  from: string
  fromBytes: number
  /** The duration of the pull, or 0 while it is running. */
  seconds: number
}

/** Pulls the image on all given nodes concurrently, shows progress, and verifies the stored blobs. */
export async function pullTogether(
  { screen, registry, stores, image }: Scene,
  nodes: readonly ClusterNode[],
  way: Way,
): Promise<Measured> {
  const from = way === 'registry' ? 'registry' : ''
  const runners: Runner[] = nodes.map((node) => ({ node, from, fromBytes: 0, seconds: 0 }))
  const sentBefore = registry.sentBytes
  const startedMs = performance.now()
  const elapsed = () => (performance.now() - startedMs) / 1000
  const pulls = runners.map(async (runner) => {
    await stores.pull(runner.node, image.name, way)
    runner.seconds = elapsed()
  })
  const shares = () =>
    Promise.all(
      runners.map(async ({ node, seconds }) =>
        seconds > 0 ? 1 : (await storedBytes(stores.contentPath(node))) / image.sizeBytes,
      ),
    )
  await screen.follow(Promise.all(pulls), async () => {
    if (way === 'starling') await Promise.all(runners.map(updateSource))
    const sent = formatSize(registry.sentBytes - sentBefore)
    return frameOf(screen, runners, await shares(), elapsed(), sent)
  })
  for (const node of nodes) await checkCopy(stores.contentPath(node), node.name, image)
  screen.say(`  Verified the digests on ${nodes.length} ${nodes.length === 1 ? 'node' : 'nodes'}.`)
  return {
    seconds: Math.max(...runners.map(({ seconds }) => seconds)),
    sentBytes: registry.sentBytes - sentBefore,
  }
}

function frameOf(
  screen: Screen,
  runners: readonly Runner[],
  shares: readonly number[],
  seconds: number,
  sent: string,
): Frame {
  const percent = (share: number) => `${Math.floor(100 * share)} %`
  const rows = runners.map((runner, index) => {
    const share = shares[index] ?? 0
    const state = runner.seconds > 0 ? `${runner.seconds.toFixed(1)} s` : percent(share)
    const left = `  ${runner.node.name}  `
    const right = `  ${state.padStart(6)}  ${runner.from === '' ? '' : `from ${runner.from}`}`.padEnd(24)
    const bar = screen.bar(share, Math.min(40, screen.columns - left.length - right.length - 1))
    return `${left}${styleText(runner.from === 'registry' ? 'yellow' : 'green', bar)}${right}`
  })
  return {
    rows: [...rows, `  The registry has sent ${sent}.`],
    line: `  ${seconds.toFixed(1).padStart(4)} s  progress: ${shares.map(percent).join(', ')}; the registry has sent ${sent}`,
  }
}

/** Sums the sizes of containerd's committed blobs and partial downloads. */
async function storedBytes(contentPath: string): Promise<number> {
  const files = async (folder: string, name = ''): Promise<string[]> => {
    const names = await readdir(join(contentPath, folder)).catch(() => [])
    return names.map((one) => join(contentPath, folder, one, name))
  }
  const paths = [...(await files('blobs/sha256')), ...(await files('ingest', 'data'))]
  const sizes = await Promise.all(
    paths.map((path) =>
      stat(path)
        .then(({ size }) => size)
        .catch(() => 0),
    ),
  )
  return sizes.reduce((sum, size) => sum + size, 0)
}

/** Updates the runner with the node's current download source. */
async function updateSource(runner: Runner): Promise<void> {
  if (runner.seconds > 0) return
  const { flights = [] } = await runner.node.ops<StatusView>('status')
  for (const { role, parent, sizeBytes } of flights) {
    const from = role === 'lead' ? 'registry' : role === 'follow' ? parent : null
    if (from === null || sizeBytes === null || sizeBytes < runner.fromBytes) continue
    runner.from = from
    runner.fromBytes = sizeBytes
  }
}

/** @throws Error if a stored blob does not match its digest */
async function checkCopy(contentPath: string, owner: string, { image }: DemoImage): Promise<void> {
  for (const digest of image.blobs.keys()) {
    const hash = createHash('sha256')
    await pipeline(createReadStream(join(contentPath, 'blobs', 'sha256', digestHex(digest))), hash)
    const found = `sha256:${hash.digest('hex')}`
    if (found !== digest) throw new Error(`digest mismatch on ${owner}: expected ${digest}, found ${found}`)
  }
}
