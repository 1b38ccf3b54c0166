import { type CheckLine, mirrorBypassed } from '../../../base/core/check-line.ts'
import type { InstallFacts, InstallFinding, NodeInspection } from './facts.ts'
import { type ChartValues, hostPortsOf } from './values.ts'

export const excludeNodeHint = 'exclude the node with the value nodeSelector or affinity'

export const preventsSharing = ({ verdict, cost }: CheckLine) =>
  verdict === 'wrong' || cost === mirrorBypassed

function findingsOf(node: string, checks: readonly CheckLine[]): InstallFinding[] {
  return checks.flatMap(({ code, detail }) => (code === undefined ? [] : { code, node, detail }))
}

/** The reasons why Starling would not work on a node with the `effective` values. */
export function nodeProblems(
  facts: InstallFacts,
  effective: ChartValues,
  node: string,
  { version, paths, takenPorts, containerd }: NodeInspection,
): InstallFinding[] {
  const problems = findingsOf(node, containerd.filter(preventsSharing))
  const add = (code: InstallFinding['code'], detail: string) => problems.push({ code, node, detail })
  if (version !== facts.program.version)
    add(
      'IMAGE_VERSION',
      `the image contains Starling ${version}; pass --image with version ${facts.program.version}, or --node-image docker.io/library/node`,
    )
  for (const key of ['socket', 'contentPath', 'certsDir'] as const) {
    if (paths[key] !== effective.containerd?.[key])
      add(
        'PATHS_DIFFER',
        `containerd.${key} is ${paths[key]} here, but ${effective.containerd?.[key]} in the values; use the same path on all nodes, or ${excludeNodeHint}`,
      )
  }
  for (const { key, port, protocols } of hostPortsOf(effective)) {
    const protocol = protocols.find((name) => takenPorts.includes(`${name} ${port}`))
    if (protocol !== undefined && !facts.ownPorts.get(node)?.includes(port))
      add('PORT_UNAVAILABLE', `${protocol} port ${port} is in use; free it, or pass --set ports.${key}=PORT`)
  }
  return problems
}

export function nodeWarnings(node: string, { containerd }: NodeInspection): InstallFinding[] {
  return findingsOf(
    node,
    containerd.filter((line) => !preventsSharing(line)),
  )
}
