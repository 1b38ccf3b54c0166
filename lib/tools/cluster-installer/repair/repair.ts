// `kubectl starling repair`: restores the layers that no node has.

import { advice } from '../../../base/core/advice.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import type { ImageView } from '../../../base/core/ops-view.ts'
import { outageReadiness } from '../../../base/core/outage-readiness.ts'
import { formatReference, parseReference, type Reference } from '../../../base/core/reference.ts'
import { bytesOf, type MissingLayer, type RepairFailure } from '../../../base/core/repair.ts'
import { formatSize } from '../../../base/core/units.ts'
import { keepsUsedImages } from '../plan/keep-values.ts'
import { nameLabel, type PodObject } from '../plan/objects.ts'
import { type ChartValues, usesPlainListener } from '../plan/values.ts'
import type { InstallerSession } from '../session.ts'
import type { ClusterTools } from '../tools.ts'
import { type Agents, findAgents } from './agents.ts'
import { runAttempt } from './attempt.ts'
import { podEnd } from './plan/carrier-pod.ts'
import { countImages, type ImageCount } from './plan/image-count.ts'
import { carrierPodLabel, isSelected, nameOf, type PodImage } from './plan/pod-images.ts'
import { type IncompleteImage, type RepairAttempt, RepairQueue } from './plan/queue.ts'
import { listPodImages, surveyCluster } from './survey.ts'

export interface RepairPlan {
  readonly images: readonly IncompleteImage[]
  /** Includes the incomplete images without a pod, as `status` does. */
  readonly count: ImageCount
}

export interface RepairOptions {
  /** Empty for the images of all pods. */
  readonly images: readonly Reference[]
  readonly dryRun: boolean
  showPlan(plan: RepairPlan): void
}

export interface UnrepairedImage {
  readonly name: string
  readonly failure: RepairFailure
  /** Absent if no node has examined the image. */
  readonly attempt?: RepairAttempt
}

export interface RepairResult {
  /** The number of builds. */
  readonly repaired: number
  readonly repairedCount: ImageCount
  readonly restored: readonly MissingLayer[]
  readonly failed: readonly UnrepairedImage[]
  /** Incomplete images that were in use recently, and whose credentials no pod supplies. */
  readonly withoutPod: readonly string[]
}

/**
 * Each run starts from the cluster's state, so it continues an interrupted one.
 * @throws StarlingError INSTALL_FAILED
 */
export async function repairCluster(
  session: InstallerSession,
  options: RepairOptions,
): Promise<RepairResult> {
  const { tools } = session
  const agents = await findAgents(tools)
  if (agents.size === 0)
    throw new StarlingError(
      'INSTALL_FAILED',
      `no Starling pod is ready in the namespace ${tools.namespace}`,
      {
        hint: `run ${advice.plugin('status')}`,
      },
    )
  const all = await listPodImages(tools)
  const isNamed = options.images.length > 0
  const selected = all.filter((image) => !isNamed || options.images.some((one) => isSelected(image, one)))
  const { incomplete, skipped, unknown } = await surveyCluster(session, agents, selected)
  const listed = await listImages(tools, agents)
  const withoutPod = isNamed ? [] : incompleteWithoutPod(listed, all)
  const failed: UnrepairedImage[] = [
    ...options.images
      .filter((one) => !all.some((image) => isSelected(image, one)))
      .map((one) => ({
        name: formatReference(one),
        failure: { code: 'NO_POD', detail: 'no pod uses it' } as const,
      })),
    ...[...unknown, ...(isNamed ? skipped : [])].map(({ image, failure }) => ({
      name: nameOf(image),
      failure,
    })),
  ]
  if (incomplete.length > 0)
    options.showPlan({ images: incomplete, count: countAll(incomplete, listed, withoutPod) })
  if (options.dryRun)
    return { repaired: 0, repairedCount: countImages([], []), restored: [], failed, withoutPod }
  if (incomplete.length > 0) await session.confirm('Repair these images?')
  await deleteAbandonedPods(tools)
  const { repaired, restored, failed: unrepaired } = await repairAll(session, agents, incomplete)
  return {
    repaired: repaired.length,
    repairedCount: countImages(repaired, listed),
    restored: [...restored, ...downloadedMeanwhile(repaired, restored)],
    failed: [...failed, ...unrepaired],
    withoutPod,
  }
}

/**
 * Returns the layers that the repair had planned to download from the registry, but did not. Nodes download the layers of public images
 * for their kept copies too, so the repair may have found them on its node or on a peer.
 */
function downloadedMeanwhile(
  repaired: readonly IncompleteImage[],
  restored: readonly MissingLayer[],
): MissingLayer[] {
  const fromRegistry = (layers: readonly MissingLayer[]) =>
    new Map(layers.filter(({ source }) => source === 'registry').map((layer) => [layer.digest, layer]))
  const carried = fromRegistry(restored)
  return [...fromRegistry(repaired.flatMap(({ layers }) => layers)).values()].filter(
    ({ digest }) => !carried.has(digest),
  )
}

async function repairAll(session: InstallerSession, agents: Agents, images: readonly IncompleteImage[]) {
  const queue = new RepairQueue(images)
  const running = new Map<RepairAttempt, { readonly ended: Promise<void>; receivedBytes: number }>()
  const restored: MissingLayer[] = []
  const repaired: IncompleteImage[] = []

  function showProgress(): void {
    const bytes = running.values().reduce((sum, one) => sum + one.receivedBytes, bytesOf(restored))
    session.progress(`Builds repaired: ${repaired.length} of ${images.length}, ${formatSize(bytes)} received`)
  }

  async function run(attempt: RepairAttempt): Promise<void> {
    const result = await runAttempt(session, attempt, {
      agent: agents.get(attempt.user.node) ?? '',
      restored: queue.restoredOf(attempt.image),
      onProgress(receivedBytes) {
        Object.assign(running.get(attempt) ?? {}, { receivedBytes })
        showProgress()
      },
    })
    running.delete(attempt)
    queue.finish(attempt, result.restored, result.failure)
    restored.push(...result.restored)
    if (result.failure === undefined) repaired.push(attempt.image)
    showProgress()
  }

  for (;;) {
    const attempt = session.tools.isInterrupted ? undefined : queue.take()
    if (attempt !== undefined) running.set(attempt, { ended: run(attempt), receivedBytes: 0 })
    else if (running.size > 0) await Promise.race(running.values().map(({ ended }) => ended))
    else break
  }
  session.tools.throwIfInterrupted()
  const failed = queue.failures.map((attempt) => ({
    name: nameOf(attempt.image),
    failure: attempt.failure,
    attempt,
  }))
  return { repaired, restored, failed }
}

/** Deletes the pods of a killed run. Those of a concurrent run have then brought all that they can. */
async function deleteAbandonedPods(tools: ClusterTools): Promise<void> {
  const pods = await tools.listNamed<PodObject>('pods', carrierPodLabel, '--all-namespaces')
  for (const { metadata } of pods.filter((pod) => podEnd(pod) !== undefined))
    await tools.inNamespace(metadata.namespace ?? '').delete('pod', [metadata.name], '--wait=false')
}

/** The images from which `status` takes its count. Empty if the node does not respond. */
function listImages(tools: ClusterTools, agents: Agents): Promise<ImageView[]> {
  const [agent = ''] = agents.values()
  return tools
    .starling(agent, ['images', '--output=json'])
    .then(JSON.parse)
    .catch(() => [])
}

function countAll(
  builds: readonly IncompleteImage[],
  listed: readonly ImageView[],
  withoutPod: readonly string[],
): ImageCount {
  const { names, otherBuilds } = countImages(builds, listed)
  return { names: [...new Set([...names, ...withoutPod])], otherBuilds }
}

function incompleteWithoutPod(images: readonly ImageView[], used: readonly PodImage[]): string[] {
  return outageReadiness(images).notReady.flatMap(({ reference, reason }) =>
    reason === 'incomplete' && !used.some((image) => isSelected(image, parseReference(reference)))
      ? reference
      : [],
  )
}

/** The installer's last lines. Never rejects, because the installation has succeeded. */
export async function reportMissingLayers(session: InstallerSession, values: ChartValues): Promise<void> {
  const { tools, report } = session
  const survey = await Promise.all([findAgents(tools), listPodImages(tools)])
    .then(async ([agents, images]) => {
      const found = await surveyCluster(session, agents, images)
      return { ...found, images, listed: found.incomplete.length > 0 ? await listImages(tools, agents) : [] }
    })
    .catch(() => undefined)
  // Starling's own image is pulled before Starling can retain its layers. Kept copies restore them, or `status` reports why not.
  const isRestored = ({ users }: PodImage) =>
    keepsUsedImages(values) && users.some(({ pod }) => pod.metadata.labels?.[nameLabel] === 'starling')
  const { incomplete = [], images: used = [], listed = [] } = survey ?? {}
  const builds = incomplete.filter((image) => !isRestored(image))
  const count = countAll(builds, listed, incompleteWithoutPod(listed, used)).names.length
  if (count > 0) {
    const images = count === 1 ? '1 image in use lacks' : `${count} images in use lack`
    const fix = usesPlainListener(values)
      ? 'Private images cannot be repaired here. To restore the layers of public ones, complete the manual steps, and run'
      : 'To restore the layers, run'
    report(
      `${images} layers that containerd has discarded. In an outage, neither these nor later builds on the same bases can start on another node. ${fix}:\n  ${advice.plugin('repair')}`,
    )
  } else if (survey === undefined || survey.unknown.length > 0)
    report(
      `Some images in use could not be examined for discarded layers. To list them, run:\n  ${advice.plugin('repair --dry-run')}`,
    )
}
