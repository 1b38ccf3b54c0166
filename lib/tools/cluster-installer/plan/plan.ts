import { distributionOf, mostCommon, presetOf } from './distribution.ts'
import type {
  ContainerdPaths,
  InspectionRequest,
  InstallFacts,
  InstallFinding,
  InstallPlan,
  NodeInspection,
} from './facts.ts'
import { detectedLayerValues, retainLayersOf } from './layer-values.ts'
import { initialMirrorValues } from './mirror-values.ts'
import { overriddenValues, refuseMisplacedValues } from './misplaced-values.ts'
import { nodeProblems, nodeWarnings, preventsSharing } from './node-findings.ts'
import { selectNodes } from './node-selection.ts'
import { decidingNodes } from './node-support.ts'
import { blockedRegistries, embeddedRegistries, policyWarnings } from './registry-policy.ts'
import { refuseRemovedValues } from './removed-values.ts'
import {
  type ChartValues,
  hostPortsOf,
  managesHosts,
  mergeValues,
  usesPlainListener,
  withoutRemovedKeys,
} from './values.ts'
import { initialZoneValues } from './zone-values.ts'

/**
 * Decides the release's values, and finds the problems that they would cause. The operator's values override the release's, which
 * override the detected ones. The values repeat none of the chart's defaults, so an upgrade adopts new ones. It gets neither zones
 * nor a preset's paths and ports, because the release already works without them.
 * @throws StarlingError USAGE
 */
export function planInstall(facts: InstallFacts): InstallPlan {
  const { release, inspections } = facts
  refuseMisplacedValues(facts.given, facts.defaults)
  const inspected = [...inspections.values()]
  const paths = commonPaths(inspected)
  const chosen = chosenValues(facts)
  refuseRemovedValues(chosen)
  const nodes = decidingNodes(facts, mergeValues(facts.defaults, chosen))
  const distribution = distributionOf(nodes, paths)
  const { registryEndpoints, public: _public, ...preset } = presetOf(facts, distribution, paths)
  const zones = initialZoneValues(nodes, { zoneLabel: facts.defaults.zoneLabel, ...chosen })
  const initial = release === undefined ? mergeValues(preset, zones) : {}
  // The plain listener serves no private image, so it needs no permission to list pods. An upgrade needs the endpoints too, because
  // it may have shared images only while none was private.
  const forListener = usesPlainListener(mergeValues(initial, chosen))
    ? { public: { duringOutage: false }, ...(registryEndpoints !== undefined && { registryEndpoints }) }
    : {}
  const propagation = inspected.every((node) => node.isSocketMountShared) ? {} : { mountPropagation: 'None' }
  const docker = inspected.some((node) => node.readsDockerCerts) && { dockerCerts: true }
  const { skippedNodes: _, ...settings } = mergeValues(
    initial,
    forListener,
    { containerd: { ...paths, ...propagation, ...docker } },
    detectedLayerValues(inspections),
    chosen,
    chosen.image?.repository ? {} : { program: facts.program },
  )
  const effective = mergeValues(facts.defaults, settings)
  const found = [...inspections].flatMap((node) => nodeProblems(facts, effective, ...node))
  const { skippedNodes, ...selection } = selectNodes(facts, effective, [...(facts.failures ?? []), ...found])
  const values = skippedNodes.length === 0 ? settings : { ...settings, skippedNodes }
  return {
    distribution,
    values,
    effective,
    embeddedRegistries: embeddedRegistries(inspections),
    blockedRegistries: blockedRegistries(inspections, values),
    caFiles: [...new Set(inspected.flatMap(({ caFiles }) => caFiles))].sort(),
    usableNodes: selection.usableNodes,
    unusableNodes: selection.unusableNodes,
    excusedNodes: selection.excusedNodes,
    problems: selection.problems,
    warnings: [
      ...selection.warnings,
      ...overriddenValues(facts.given, values),
      ...imageWarnings(facts, values),
      ...policyWarnings(inspections, values),
      ...[...inspections].flatMap((node) => nodeWarnings(facts, ...node)),
    ],
  }
}

/** One DaemonSet has one set of paths. Nodes that are skipped anyway must not outvote the others. */
function commonPaths(inspected: readonly NodeInspection[]): ContainerdPaths | undefined {
  const working = inspected.filter((node) => !node.pullsWithSoci && !node.containerd.some(preventsSharing))
  return mostCommon((working.length > 0 ? working : inspected).map(({ paths }) => paths))
}

/** The inspection may reveal another distribution, so it tests the ports of every preset. */
export function inspectionRequest(facts: InstallFacts): InspectionRequest {
  const { effective } = planInstall(facts)
  const ports = [effective, ...Object.values(facts.presets)].flatMap(hostPortsOf).map(({ port }) => port)
  return {
    paths: chosenValues(facts).containerd ?? {},
    managesHosts: managesHosts(effective),
    retainLayers: retainLayersOf({ retainLayers: true, ...chosenValues(facts) }) === true,
    ports: [...new Set(ports)],
  }
}

function chosenValues({ release, given, addsMirrors = false }: InstallFacts): ChartValues {
  const before = release?.values ?? initialMirrorValues(given, addsMirrors)
  // A release can have "*" without a value beside other registries, where it meant that only those are shared. The chart rejects that.
  const mirrors = before.mirrors ?? {}
  const dropsWildcard = mirrors['*'] === null && Object.keys(mirrors).length > 1 && !given.mirrors?.['*']
  const merged = mergeValues(before, given, dropsWildcard ? { mirrors: { '*': undefined } } : {})
  // The chart takes an empty value of these two keys for its default.
  const chosen = Object.entries(withoutRemovedKeys(merged, before)).filter(
    ([key, value]) => !(['private', 'resolveTags'].includes(key) && (value ?? '') === ''),
  )
  return Object.fromEntries(chosen)
}

function imageWarnings({ release }: InstallFacts, values: ChartValues): InstallFinding[] {
  const previous = release?.values.image?.repository
  if (!previous || values.image?.repository) return []
  const detail = `the Node.js image replaces ${previous}; to keep an image of your own, pass --image`
  return [{ code: 'IMAGE_REPLACED', detail }]
}
