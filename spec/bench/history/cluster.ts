// A cluster that has deployed many builds of thirty applications.

import { join } from 'node:path'
import { ContainerdClient } from '../../../lib/adapters/stores/containerd/client.ts'
import { holdBlobs } from '../../../lib/adapters/stores/containerd/kept-blobs.ts'
import { recordsOf } from '../../../lib/adapters/stores/containerd/kept-copies.ts'
import { createLease, createName } from '../../../lib/adapters/stores/containerd/records.ts'
import { sourceLabel } from '../../../lib/base/core/image-labels.ts'
import {
  defaultCopyLimit,
  type KeptCopy,
  keptName,
  keptNamespace,
} from '../../../lib/base/core/kept-image.ts'
import { userIdOf } from '../../../lib/base/core/pods.ts'
import { masksOf } from '../../../lib/images/keep/plan/masks.ts'
import { Evidence } from '../../../lib/mirror/access/evidence.ts'
import { isServedByEndpoint } from '../../../lib/mirror/access/rules/verdict-basis.ts'
import { byDigest } from '../../../lib/mirror/access/verdict.ts'
import { registry } from '../../integration/containerd-lab.ts'
import { kubeletPull } from '../../integration/cri-rollout.ts'
import { startKeepLab } from '../../integration/keep-lab.ts'
import { createContainer } from '../../support/containers.ts'
import { openCri } from '../../support/cri/client.ts'
import { eventually } from '../../support/eventually.ts'
import { recordingLog } from '../../support/fake-cluster.ts'
import { installedSettings, managedHosts } from '../../support/installed.ts'
import { buildImage } from '../../support/oci-image.ts'

export const applications = 30
const copies = 2
const dayMs = 86_400_000
/** The installer's period, and the margin that a node adds. */
const leaseMs = 35.5 * dayMs
const startTimeoutMs = 300_000

const tinyLayers = (count: number) => Array(count).fill({ sizeBytes: 100, gzip: true })
const base = await buildImage({ seed: 'base', layers: tinyLayers(8) })

/** The applications take turns, and every fifth is public. */
async function buildNumber(index: number) {
  const application = index % applications
  const isPrivate = application % 5 !== 0
  const [repository, tag] = [`${isPrivate ? 'team' : 'anonymous'}/app-${application}`, `${index}`]
  const image = await buildImage({ seed: tag, base, layers: tinyLayers(4) })
  return { repository, tag, isPrivate, image, name: `${registry}/${repository}:${tag}` }
}

type Build = Awaited<ReturnType<typeof buildNumber>>

const manifestOf = ({ repository, image }: Build) => byDigest({ registry, repository }, image.root.digest)

/** Writes the copy that a node would have made at that time. */
async function writeCopy(client: ContainerdClient, build: Build, atMs: number) {
  const { repository, tag, image, isPrivate } = build
  const { digest, mediaType, size } = image.root
  const source = Object.fromEntries([sourceLabel({ registry, repository, digest, tag: undefined })])
  const blobs = Array.from(image.blobs, ([part, { descriptor, bytes }]) => ({
    digest: part,
    sizeBytes: descriptor.size,
    labels: part === digest ? source : {},
    isLocal: base.blobs.has(part),
    isMasked: isPrivate && !base.blobs.has(part),
    read: bytes,
  }))
  const masks = masksOf(blobs.flatMap((blob) => (blob.isMasked ? blob.digest : [])))
  const copy: KeptCopy = {
    registry,
    repository,
    digest,
    path: [],
    // A node announces no note on a tag from before its installation.
    tags: [{ tag, atMs: Date.now() }],
    sinceMs: atMs,
    lastUsedMs: atMs,
    isImport: false,
    users: [{ id: userIdOf({ namespace: 'default', pullSecrets: [] }), lastUsedMs: atMs }],
    reason: 'use',
    untilMs: atMs + leaseMs,
    ...(masks && { masks }),
  }
  const { lease, leaseLabels, labels } = recordsOf(copy)
  await createLease(client, keptNamespace, lease, leaseLabels)
  await holdBlobs(client, lease, blobs, { target: digest, isRepair: false, collectSoon() {} })
  for (const name of [build.name, keptName(copy)])
    await createName(client, keptNamespace, { name, labels, target: { digest, mediaType, size } })
}

/** Deploys the newest build of each application, and writes the copies of the earlier ones while Starling is stopped. */
export async function startHistory(undo: AsyncDisposableStack, bin: string, builds: number) {
  const nodes = Math.max(3, Math.floor((copies * builds) / defaultCopyLimit) + 1)
  const lab = await startKeepLab(undo, {
    nodes,
    started: 0,
    diskBytes: 100 * 2 ** 30,
    bin,
    mirrors: [registry],
    registryKind: 'token',
    snapshotter: 'overlayfs',
    configure: (config) => ({
      ...config,
      ...installedSettings,
      ...managedHosts,
    }),
  })
  const earlier = builds - applications
  const running = new Map<string, { name: string; id: string }>()
  let next = earlier

  /** Pulls the next build on one node, creates its container, and removes the previous build. */
  async function deploy(): Promise<void> {
    const node = lab.node((next % applications) % nodes)
    const { repository, tag, image, name } = await buildNumber(next++)
    await lab.push(`${repository}:${tag}`, image)
    await kubeletPull(node, name)
    await createContainer(node.containerd, name, tag)
    const previous = running.get(repository)
    running.set(repository, { name, id: tag })
    if (previous === undefined) return
    await node.containerd.ctr('containers', 'rm', previous.id)
    using cri = openCri(node.containerd.socket)
    await cri.removeImage(previous.name)
  }

  async function waitKept(count = next): Promise<void> {
    const counts = () => Promise.all(lab.cluster.nodes.map((node) => node.metric('starling_kept_copies')))
    await eventually(
      async () => (await counts()).reduce<number>((sum, one = 0) => sum + one, 0) >= copies * count,
      {
        what: `${count} builds are kept`,
        timeoutMs: 600_000,
        intervalMs: 2000,
      },
    )
  }

  const start = () => Promise.all(lab.cluster.nodes.map((node) => node.start(startTimeoutMs)))
  await start()
  while (next < builds) await deploy()
  await waitKept(applications)
  await Promise.all(lab.cluster.nodes.map((node) => node.stop()))
  const stores = lab.nodes.map(({ containerd }, at) => ({
    client: undo.use(new ContainerdClient(containerd.socket)),
    evidence: new Evidence(join(lab.diskOf(at), 'data'), recordingLog()),
  }))
  await Promise.all(stores.map(({ evidence }) => evidence.load()))
  // Without the verdict that a real deployment leaves, a keeper would rewrite a public copy as a private one.
  const deployed = await Array.fromAsync({ length: applications }, (_, at) => buildNumber(earlier + at))
  const served = stores
    .flatMap(({ evidence }) => deployed.map((build) => evidence.verdict(manifestOf(build))))
    .find(isServedByEndpoint)
  if (served === undefined) throw new Error('no node has found a deployed image to be public')
  for (let index = 0; index < earlier; index++) {
    const build = await buildNumber(index)
    // The registry refuses a node's request for a private build whether or not it exists.
    if (!build.isPrivate) await lab.push(`${build.repository}:${build.tag}`, build.image)
    const atMs = Math.floor(Date.now() - 30 * dayMs * (1 - index / builds))
    const keepers = stores.filter((_, at) => (index + at) % nodes < copies)
    await Promise.all(keepers.map(({ client }) => writeCopy(client, build, atMs)))
    if (!build.isPrivate) for (const { evidence } of keepers) evidence.setVerdict(manifestOf(build), served)
  }
  await Promise.all(stores.map(({ evidence }) => evidence.save()))
  await start()
  return { lab, deploy, waitKept }
}
