import { isInSnapRevision } from '../../../adapters/containerd-config/microk8s.ts'
import { type CheckLine, mirrorBypassed } from '../../../base/core/check-line.ts'
import type { InstallFacts, InstallFinding, NodeInspection, RequiredPath } from './facts.ts'
import { retainLayersOf } from './layer-values.ts'
import { type ChartValues, hostPortsOf, mergeValues } from './values.ts'

export const excludeNodeHint = 'exclude the node with the value nodeSelector or affinity'

const missingPathHints: Readonly<Record<RequiredPath['value'], string>> = {
  'trust.kubelet':
    'prepare the kubelet and name its files under trust.kubelet, as docs/advanced/kubelet-certificates.md describes, or pass --set trust.certificates=self-issued',
  kubeletDir: "set the value kubeletDir to the kubelet's root directory",
  extraVolumes: 'create the path, or correct the value extraVolumes',
}

export const preventsSharing = ({ verdict, cost }: CheckLine) =>
  verdict === 'wrong' || cost === mirrorBypassed

/** A new release must not use a directory that MicroK8s moves. An existing one may be upgraded, which makes its files safe to copy. */
function isBlocking({ release, given }: InstallFacts, { paths }: NodeInspection, line: CheckLine): boolean {
  // The operator may refuse `retainLayers`, because such a node still pulls from its peers.
  if (line.code === 'LAYERS_DISCARDED')
    return retainLayersOf(mergeValues(release?.values ?? {}, given)) !== false
  const isUnsafeDir = line.what === 'config_path of CRI' && isInSnapRevision(paths.certsDir)
  return preventsSharing(line) || (isUnsafeDir && release === undefined)
}

function findingsOf(node: string, checks: readonly CheckLine[]): InstallFinding[] {
  return checks.flatMap(({ code, detail }) => (code === undefined ? [] : { code, node, detail }))
}

/** The reasons why Starling would not work on a node with the `effective` values. */
export function nodeProblems(
  facts: InstallFacts,
  effective: ChartValues,
  node: string,
  inspection: NodeInspection,
): InstallFinding[] {
  const { version, paths, takenPorts, missingPaths = [], containerd } = inspection
  const problems = findingsOf(
    node,
    containerd.filter((line) => isBlocking(facts, inspection, line)),
  )
  const add = (code: InstallFinding['code'], detail: string) => problems.push({ code, node, detail })
  if (version !== facts.program.version)
    add(
      'IMAGE_VERSION',
      `the image contains Starling ${version}; pass --image with version ${facts.program.version}, or --node-image docker.io/library/node`,
    )
  if (inspection.pullsWithSoci)
    add(
      'PLATFORM_UNSUPPORTED',
      "SOCI's parallel pulls download every layer without containerd's mirrors; turn off FastImagePull on EKS, or else parallel_pull_unpack",
    )
  for (const key of ['socket', 'contentPath', 'certsDir'] as const) {
    if (paths[key] !== effective.containerd?.[key])
      add(
        'PATHS_DIFFER',
        `containerd.${key} is ${paths[key]} here, but ${effective.containerd?.[key]} in the values; use the same path on all nodes, or ${excludeNodeHint}`,
      )
  }
  for (const [value, missing] of Map.groupBy(missingPaths, ({ value }) => value)) {
    const list = missing.map(({ path }) => path).join(', ')
    add('PATH_MISSING', `the pod needs ${list}, which this node lacks; ${missingPathHints[value]}`)
  }
  for (const { key, port, protocols } of hostPortsOf(effective)) {
    const protocol = protocols.find((name) => takenPorts.includes(`${name} ${port}`))
    if (protocol !== undefined && !facts.ownPorts.get(node)?.includes(port))
      add('PORT_UNAVAILABLE', `${protocol} port ${port} is in use; free it, or pass --set ports.${key}=PORT`)
  }
  return problems
}

export function nodeWarnings(
  facts: InstallFacts,
  node: string,
  inspection: NodeInspection,
): InstallFinding[] {
  return findingsOf(
    node,
    inspection.containerd.filter((line) => !isBlocking(facts, inspection, line)),
  )
}
