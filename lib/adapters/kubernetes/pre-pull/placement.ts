/** Decides on which nodes the pre-pull pods of a workload run. */
import { fieldsOf } from '../../../base/core/is-object.ts'
import { containersOf, type Fields, itemsOf } from './workloads.ts'

const osLabel = 'kubernetes.io/os'
const zoneLabel = 'topology.kubernetes.io/zone'

export interface PlacementOptions {
  /** The number of nodes, or undefined for every eligible node. */
  readonly copies?: number | undefined
  readonly zones?: readonly string[] | undefined
  readonly nodes?: readonly string[] | undefined
}

/**
 * Returns the scheduling fields of a pre-pull pod. The workload's pod affinity and topology spread constraints are omitted,
 * because they refer to its labels.
 * @param selector selects the pre-pull pods themselves
 */
export function placementOf(pod: Fields, selector: Fields, options: PlacementOptions): Fields {
  const nodeAffinity = nodeAffinityOf(pod, options)
  const tolerations = [
    ...itemsOf(pod.tolerations),
    // The ExtendedResourceToleration admission plugin adds these, but only to pods that request the resource.
    ...extendedResources(pod).map((key) => ({ key, operator: 'Exists', effect: 'NoSchedule' })),
  ]
  const placement = {
    nodeSelector: { [osLabel]: 'linux', ...fieldsOf(pod.nodeSelector) },
    tolerations: tolerations.length > 0 ? tolerations : undefined,
    // A runtime class can select nodes, and also the snapshotter into which the image is unpacked.
    runtimeClassName: pod.runtimeClassName,
  }
  if (options.copies === undefined) return { ...placement, affinity: nodeAffinity && { nodeAffinity } }
  const perZone = { topologyKey: zoneLabel, labelSelector: selector }
  // Zones are only preferred: a hard constraint would exclude every node without a zone label.
  const podAntiAffinity = {
    requiredDuringSchedulingIgnoredDuringExecution: [
      { topologyKey: 'kubernetes.io/hostname', labelSelector: selector },
    ],
    preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, podAffinityTerm: perZone }],
  }
  return {
    ...placement,
    affinity: { nodeAffinity, podAntiAffinity },
    topologySpreadConstraints: [{ ...perZone, maxSkew: 1, whenUnsatisfiable: 'ScheduleAnyway' }],
  }
}

export function isWindowsPod(pod: Fields): boolean {
  return fieldsOf(pod.os).name === 'windows' || fieldsOf(pod.nodeSelector)[osLabel] === 'windows'
}

/** Returns a resource such as a GPU if the request for it is all that keeps the workload off other nodes. */
export function placingResource(pod: Fields, options: PlacementOptions): string | undefined {
  const selectsNodes =
    Object.keys(fieldsOf(pod.nodeSelector)).some((key) => key !== osLabel) ||
    nodeAffinityOf(pod, options)?.requiredDuringSchedulingIgnoredDuringExecution !== undefined
  return selectsNodes ? undefined : extendedResources(pod)[0]
}

export function extendedResources(pod: Fields): string[] {
  const names = containersOf(pod).flatMap(({ resources }) =>
    Object.keys(fieldsOf(fieldsOf(resources).limits)),
  )
  return [...new Set(names)].filter((name) => name.includes('/'))
}

/** Narrows the workload's node affinity. Its terms are alternatives, so each restriction is added to every term. */
function nodeAffinityOf(pod: Fields, { zones, nodes }: PlacementOptions): Fields | undefined {
  const own = fieldsOf(fieldsOf(pod.affinity).nodeAffinity)
  const nodeName = typeof pod.nodeName === 'string' && pod.nodeName !== '' ? [pod.nodeName] : undefined
  if ((zones ?? nodes ?? nodeName) === undefined) return Object.keys(own).length > 0 ? own : undefined
  let terms = itemsOf(fieldsOf(own.requiredDuringSchedulingIgnoredDuringExecution).nodeSelectorTerms)
  if (terms.length === 0) terms = [{}]
  if (zones !== undefined)
    terms = terms.map((term) => withRequirement(term, 'matchExpressions', zoneLabel, zones))
  for (const names of [nodes, nodeName].filter((list) => list !== undefined)) {
    // A field requirement accepts only one value.
    terms = terms.flatMap((term) =>
      names.map((name) => withRequirement(term, 'matchFields', 'metadata.name', [name])),
    )
  }
  return { ...own, requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: terms } }
}

function withRequirement(
  term: Fields,
  list: 'matchExpressions' | 'matchFields',
  key: string,
  values: readonly string[],
): Fields {
  return { ...term, [list]: [...itemsOf(term[list]), { key, operator: 'In', values }] }
}
