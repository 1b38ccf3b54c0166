import { someOf } from '../../../base/core/some-of.ts'
import type { KubeNode } from './facts.ts'
import type { ChartValues } from './values.ts'

/** Groups the nodes that have the zone label by its value. */
function zonesOf(nodes: readonly KubeNode[], { zoneLabel }: ChartValues): Map<string, KubeNode[]> {
  const zoneOf = ({ labels }: KubeNode) => (typeof zoneLabel === 'string' && labels?.[zoneLabel]) || ''
  return Map.groupBy(nodes.filter(zoneOf), zoneOf)
}

/**
 * If the Nodes are in several zones, a new release makes Starling read their zone labels, because traffic between zones is often
 * billed. By default, kept copies stay in their zone, so an image on a zone's only node would get no second copy. If a zone has only
 * one node, the values therefore also let copies cross zones.
 */
export function initialZoneValues(nodes: readonly KubeNode[], values: ChartValues): ChartValues {
  const zones = [...zonesOf(nodes, values).values()]
  if (zones.length < 2 || values.zoneFromNode === false) return {}
  const hasLoneNode = zones.some(({ length }) => length === 1)
  return { zoneFromNode: true, ...(hasLoneNode && { keepUsed: { crossZones: true } }) }
}

/** Describes the zones and their permission in the plan. If Starling does not read them, as after an upgrade, this offers it. */
export function zonesText(nodes: readonly KubeNode[], values: ChartValues): string[] {
  const names = [...zonesOf(nodes, values).keys()].sort()
  if (names.length < 2) return []
  if (!values.zoneFromNode && !values.startupTaint)
    return [
      `${someOf(names)}; before Kubernetes 1.35, peers ignore them unless you add --set zoneFromNode=true`,
    ]
  return [
    `${someOf(names)}; nodes prefer peers in their own zone`,
    'Starling may get Nodes, to read their zone',
  ]
}
