// Facts about a cluster of healthy K3s nodes, for the tests of `planInstall`.

import type { RegistryFile } from '../../../lib/adapters/hosts-toml/registry-blocks.ts'
import { readNode } from '../../../lib/tools/cluster-installer/plan/distribution.ts'
import type {
  InstallFacts,
  InstallFinding,
  NodeInspection,
} from '../../../lib/tools/cluster-installer/plan/facts.ts'
import { planInstall } from '../../../lib/tools/cluster-installer/plan/plan.ts'
import type { ChartValues } from '../../../lib/tools/cluster-installer/plan/values.ts'
import { readChart } from '../../../lib/tools/cluster-installer/release.ts'

export const chart = await readChart()
export const program = { digest: 'a'.repeat(64), parts: 2, version: '1.2.3' }
export const pathsIn = (dataDir: string) => ({
  socket: '/run/k3s/containerd/containerd.sock',
  contentPath: `${dataDir}/agent/containerd/io.containerd.content.v1.content`,
  certsDir: `${dataDir}/agent/etc/containerd/certs.d`,
})
export const healthy: NodeInspection = {
  version: program.version,
  paths: pathsIn('/var/lib/rancher/k3s'),
  isSocketMountShared: true,
  takenPorts: ['TCP 5001'],
  registries: [],
  caFiles: [],
  containerd: [],
}

/** The nodes are named n0, n1 and so on. */
export function factsOf(
  nodes: readonly Partial<NodeInspection>[],
  facts: Partial<InstallFacts> = {},
): InstallFacts {
  const inspections = new Map(nodes.map((node, index) => [`n${index}`, { ...healthy, ...node }]))
  return {
    ...chart,
    program,
    given: {},
    release: undefined,
    nodes: [],
    ownPorts: new Map(),
    inspections,
    ...facts,
  }
}
export const plan = (...args: Parameters<typeof factsOf>) => planInstall(factsOf(...args))
export const codes = (findings: readonly InstallFinding[]) =>
  findings.map(({ node = '', code }) => `${node} ${code}`.trim())
export const embedded = (name: string, isBlocked = false, hasEndpoint = false): RegistryFile => ({
  name,
  hasEndpoint,
  hasEmbeddedMirror: true,
  isBlocked,
})
export const release = (version: string, values: ChartValues) => ({ name: 'starling', version, values })
export const nodeWith = (nodeInfo: Record<string, string>) =>
  readNode({ metadata: { name: 'n0' }, status: { nodeInfo } })
