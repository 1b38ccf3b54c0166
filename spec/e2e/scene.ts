import assert from 'node:assert/strict'
import { randomBytes, randomUUID } from 'node:crypto'
import { pausePrograms } from '../../lib/adapters/kubernetes/pre-pull/pause-program.ts'
import type { ImageView, WhereView } from '../../lib/base/core/ops-view.ts'
import { hasLiveHolder } from '../support/cluster/views.ts'
import { buildImage, type PlatformImage, type TestImage } from '../support/oci-image.ts'
import type { Cluster } from './cluster.ts'
import type { Pods } from './pods.ts'

export interface SceneRegistry {
  /** The registry's name in references. */
  readonly host: string
  store(repository: string, tag: string, image: TestImage): Promise<void>
  /** The bytes that it has sent so far, by digest. */
  sentBytes(): Promise<Readonly<Record<string, number>>>
  stop(): Promise<void>
  start(): Promise<void>
}

/** A cluster with Starling, on which the promises are checked. */
export interface Scene {
  readonly cluster: Cluster
  readonly nodes: readonly [string, string, ...string[]]
  /** The architecture of those nodes, as Kubernetes names it. */
  readonly architecture: string
  readonly publicRegistry: SceneRegistry
  readonly privateRegistry: SceneRegistry
  /** A namespace with a pull secret for the private registry. */
  readonly pods: Pods
  /** A namespace without valid credentials. */
  readonly otherPods: Pods
}

export interface Build {
  readonly reference: string
  readonly digest: string
  readonly image: PlatformImage
}

/** Builds an image that only waits. It shares no layer with any other, so a node cannot have it from an earlier run. */
export async function newBuild(
  { architecture }: Scene,
  reference: string,
  sizeBytes = 200_000,
): Promise<Build> {
  const pause = new Map(pausePrograms()).get(architecture === 'amd64' ? 'x64' : architecture)
  assert.ok(pause, `the suite has no program for ${architecture}`)
  const files = Object.entries({ pause, data: randomBytes(sizeBytes) }).map(([name, bytes]) => ({
    name,
    sizeBytes: bytes.length,
    mode: 0o755,
    bytes: () => [bytes],
  }))
  const image = await buildImage({
    seed: randomUUID(),
    platform: { os: 'linux', architecture },
    layers: [{ sizeBytes, files, gzip: 'stored' }],
    entrypoint: ['/pause'],
  })
  return { reference, digest: image.root.digest, image }
}

/** Pushes a new build under a name such as `team/app:1`. */
export async function push(
  scene: Scene,
  registry: SceneRegistry,
  name: string,
  sizeBytes?: number,
): Promise<Build> {
  const build = await newBuild(scene, `${registry.host}/${name}`, sizeBytes)
  const [repository = '', tag = ''] = name.split(':')
  await registry.store(repository, tag, build.image)
  return build
}

/**
 * Requires that the registry has sent the build's configuration and layer exactly this many times.
 * @param sampleBytes the further bytes of the layer with which Starling may have measured the registry's speed
 */
export async function assertCopies(
  registry: SceneRegistry,
  { reference, image }: Build,
  copies: number,
  sampleBytes = 0,
): Promise<void> {
  const sentBytes = await registry.sentBytes()
  for (const blob of [...image.layers, image.config]) {
    const sent = sentBytes[blob.digest] ?? 0
    const extraBytes = sent - copies * blob.size
    assert.ok(
      extraBytes >= 0 && extraBytes <= (blob === image.config ? 0 : sampleBytes),
      `the registry sent ${(sent / blob.size).toFixed(2)} copies instead of ${copies} of a blob of ${reference} (${sent} bytes for ${blob.size})`,
    )
  }
}

export const waitForHolder = ({ cluster }: Scene, node: string, { reference }: Build) =>
  cluster.waitFor(`${node} knows a holder of ${reference}`, async () =>
    hasLiveHolder(await cluster.query<WhereView>(node, 'where', reference)),
  )

/** Waits until a node predicts that it can pull the build without its registry. */
export const waitUntilOffered = ({ cluster }: Scene, node: string, { reference }: Build) =>
  cluster.waitFor(`${node} lists ${reference} as available offline`, async () =>
    (await cluster.query<ImageView[]>(node, 'images')).some(
      (image) => image.reference === reference && image.withoutRegistry?.pullable,
    ),
  )

export async function duringOutage(registry: SceneRegistry, act: () => Promise<void>): Promise<void> {
  await registry.stop()
  await act().finally(() => registry.start())
}
