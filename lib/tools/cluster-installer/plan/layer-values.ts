import { advice } from '../../../base/core/advice.ts'
import { someOf } from '../../../base/core/some-of.ts'
import type { InstallFacts } from './facts.ts'
import type { ChartValues } from './values.ts'

type Inspections = InstallFacts['inspections']

const discardingNodes = (inspections: Inspections) =>
  [...inspections].flatMap(([node, { discardsLayers }]) => (discardsLayers ? node : []))

/** Undefined if these values leave it open. */
export const retainLayersOf = (values: ChartValues): unknown =>
  values.config?.retainLayers ?? values.retainLayers

/** A node that discards layers could share nothing, so an upgrade gets this value too. */
export const detectedLayerValues = (inspections: Inspections): ChartValues =>
  discardingNodes(inspections).length > 0 ? { retainLayers: true } : {}

/** Describes `retainLayers` with its disk cost and its limit in the plan. Empty if it is off. */
export function layersText(values: ChartValues, inspections: Inspections): string[] {
  if (retainLayersOf(values) !== true) return []
  const nodes = someOf(discardingNodes(inspections))
  const missing = `layers from before Starling retained them are missing, also for later builds on the same bases, until you run ${advice.plugin('repair')}`
  return [
    `retained ${nodes ? `on ${nodes}, where` : 'if'} containerd would discard them`,
    'each new image then also takes its download size on the disk, until the kubelet removes it',
    ...(nodes ? [missing] : []),
  ]
}
