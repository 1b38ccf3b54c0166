// Finds the images of pods of which no node has all layers.

import { forEachBounded } from '../../../base/core/bounded.ts'
import { describeError } from '../../../base/core/errors.ts'
import { type LayerSurvey, maxSurveyed, type RepairFailure } from '../../../base/core/repair.ts'
import type { InstallerSession } from '../session.ts'
import type { ClusterTools } from '../tools.ts'
import { type Agents, callAgent } from './agents.ts'
import { type ListedPod, type PodImage, podImages } from './plan/pod-images.ts'
import type { IncompleteImage } from './plan/queue.ts'

const concurrentNodes = 8
/** An image is examined on at most this many nodes. */
const maxRounds = 3

export interface ClusterSurvey {
  readonly incomplete: readonly IncompleteImage[]
  /** The images that Starling does not share, or that no node with Starling stores. */
  readonly skipped: readonly { readonly image: PodImage; readonly failure: RepairFailure }[]
  /** The images whose nodes have not responded. */
  readonly unknown: ClusterSurvey['skipped']
}

export const listPodImages = async (tools: ClusterTools): Promise<PodImage[]> =>
  podImages(await tools.list<ListedPod>('pods', '--all-namespaces'))

const noNode: RepairFailure = { code: 'NO_POD', detail: 'no pod uses it on a node where Starling is ready' }
const unshared: RepairFailure = {
  code: 'NOT_SHARED',
  detail: 'Starling does not share it; see the values mirrors and excludeReferences',
}

export async function surveyCluster(
  { tools, progress }: Pick<InstallerSession, 'tools' | 'progress'>,
  agents: Agents,
  images: readonly PodImage[],
): Promise<ClusterSurvey> {
  const results = new Map<PodImage['reference'], IncompleteImage | RepairFailure | 'complete'>()
  let open = images.map((image) => ({ ...image, users: image.users.filter(({ node }) => agents.has(node)) }))
  for (let round = 0; round < maxRounds; round++) {
    const byNode = Map.groupBy(open, ({ users }) => users[0]?.node)
    open = []
    await forEachBounded(byNode, concurrentNodes, async ([node, own]) => {
      for (let at = 0; node !== undefined && at < own.length; at += maxSurveyed) {
        progress(`Images examined: ${results.size} of ${images.length}`)
        const batch = own.slice(at, at + maxSurveyed)
        const request = { images: batch.flatMap(({ users }) => users[0]?.target ?? []) }
        const surveys = await callAgent(tools, agents.get(node) ?? '', 'repair-survey', request).catch(
          (error): RepairFailure => ({ code: 'NODE_FAILED', detail: `${node}: ${describeError(error)}` }),
        )
        for (const [index, image] of batch.entries()) {
          const result = 'code' in surveys ? surveys : resultOf(image, surveys[index])
          if (result !== noNode) results.set(image.reference, result)
          if (result === noNode || result === surveys)
            open.push({ ...image, users: image.users.filter((user) => user.node !== node) })
        }
      }
    })
  }
  tools.throwIfInterrupted()
  const all = images.map((image) => ({ image, result: results.get(image.reference) ?? noNode }))
  const failed = all.flatMap(({ image, result }) =>
    result !== 'complete' && 'code' in result ? { image, failure: result } : [],
  )
  return {
    incomplete: all.flatMap(({ result }) => (result !== 'complete' && 'layers' in result ? result : [])),
    skipped: failed.filter(({ failure }) => failure.code !== 'NODE_FAILED'),
    unknown: failed.filter(({ failure }) => failure.code === 'NODE_FAILED'),
  }
}

function resultOf(image: PodImage, survey: LayerSurvey | undefined) {
  if (survey?.state === 'incomplete') return { ...image, ...survey }
  if (survey?.state === 'complete') return 'complete'
  return survey?.state === 'unshared' ? unshared : noNode
}
