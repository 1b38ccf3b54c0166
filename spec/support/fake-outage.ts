import type { ClusterHealthView, UpstreamView } from '../../lib/base/core/activity-view.ts'
import { type Problem, problem } from '../../lib/base/core/problems.ts'
import type { NodeLoad } from '../../lib/mirror/activity/load.ts'
import { summarizeProblems } from '../../lib/mirror/activity/problem-reports.ts'
import { diagnose } from '../../lib/mirror/activity/rules/pull-failure.ts'
import { obstacleOf } from '../../lib/mirror/admission/reasons.ts'
import { upstreamProblems } from '../../lib/node/status/upstream-views.ts'
import { fakeMember } from './fake-cluster.ts'
import { fakeClusterHealth, fakeLoad } from './fake-health.ts'

const registries = ['docker.io', 'ghcr.io', 'registry.eu-central-1.example.com']

/** The report of a ready node. */
export function loadWith(
  problemDetails: readonly Problem[],
  upstreams: readonly UpstreamView[] = [],
): NodeLoad {
  const { health, ...load } = fakeLoad()
  const status = { problemDetails, sharing: { active: true, reason: '' } }
  const problems = summarizeProblems(status, { ready: true, reasons: [] })
  return { ...load, health: { ...health!, problems, upstreams } }
}

/** The cluster of node-1, node-2 and so on, which have these reports. */
export function clusterWith([own = fakeLoad(), ...others]: readonly NodeLoad[]): ClusterHealthView {
  const names = others.map((_, index) => `node-${index + 2}`)
  const responses = new Map(others.map((load, index) => [fakeMember(names[index] ?? '').record.peerId, load]))
  return fakeClusterHealth(Object.fromEntries(names.map((name) => [name, 'alive'])), { own, responses })
}

/** The report of a node for which three registries are down. The images, given by number, fail for three reasons in each. */
export function outageLoad(failing: readonly number[]): NodeLoad {
  const failures = failing.map((index) => {
    const registry = registries[index % 3] ?? ''
    const name = { registry, repository: `platform/checkout-service-${index}`, reference: '2.14.0' }
    const common = {
      registry,
      isHeld: false,
      isPrivate: true,
      check: { state: 'down', problem: '' },
    } as const
    const obstacle = obstacleOf(name, { state: 'no-pod', lacks: 'record' })
    const kind = Math.floor(index / 3) % 3
    const step = kind === 2 ? 'layer' : 'name'
    const { reason, fix } = diagnose({ ...common, step, ...(kind === 1 && { obstacle }) }, 'down')
    const image = `${registry}/${name.repository}:${name.reference}`
    return {
      ...problem('PULL_FAILING', { summary: `cannot pull ${image}`, cause: reason }, fix),
      registry,
      images: [image],
    }
  })
  const upstreams = registries.map((registry) => ({
    registry,
    state: 'down' as const,
    since: new Date().toISOString(),
    reason: `${registry} refuses connections`,
    failsForContainerd: true,
    servedPulls: 4,
    servedPrivatePulls: 1,
    failingPulls: failures.flatMap((one) => (one.registry === registry ? one.images : [])),
  }))
  const unverified = registries.map((registry) => ({ ...problem('PRIVATE_UNVERIFIED', registry), registry }))
  return loadWith([...upstreamProblems(upstreams), ...unverified, ...failures], upstreams)
}

/** An outage in which the failing images are spread over the nodes. */
export function fakeOutage(nodes: number, images: number): ClusterHealthView {
  const all = Array.from({ length: images }, (_, index) => index)
  return clusterWith(
    Array.from({ length: nodes }, (_, node) => outageLoad(all.filter((index) => index % nodes === node))),
  )
}
