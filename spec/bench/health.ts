import type { Member } from '../../lib/base/core/peer.ts'
import { systemClock as clock } from '../../lib/base/system/clock.ts'
import { createUdpTransport } from '../../lib/cluster/network/udp-transport.ts'
import { clusterHealthView } from '../../lib/mirror/activity/cluster-health.ts'
import { ClusterLoad, type LoadNetwork } from '../../lib/mirror/activity/cluster-load.ts'
import { encodeLoadMessage } from '../../lib/mirror/activity/load.ts'
import { constantCredentials, MemoryAttestations, Recorder } from '../cluster/network/test-host.ts'
import { fakeMember, fakeMembership } from '../support/fake-cluster.ts'
import { fakeLoad } from '../support/fake-health.ts'
import { makeTestCluster } from '../support/test-trust.ts'
import type { Benchmark } from './benchmark.ts'

const cases = [
  ['healthy, with key agreement', fakeLoad()],
  ['healthy', fakeLoad()],
  ['two problems each', fakeLoad(['CONFIG_PATH_WRONG', 'DISK_LOW'], 'x'.repeat(400))],
] as const

/** The cost of one `status --cluster`. */
export const health: Benchmark = {
  name: 'health',
  title: 'One health survey over encrypted UDP',
  async run(_log, { quick }) {
    await using sockets = new AsyncDisposableStack()
    const nodes = Array.from({ length: quick ? 50 : 1000 }, (_, index) => ({ name: `node-${index}` }))
    const members: Member[] = []
    const transports: LoadNetwork['datagrams'][] = []
    const recorder = new Recorder()
    let attestations: MemoryAttestations | undefined
    for (const [name, set] of await makeTestCluster({ nodes })) {
      attestations ??= new MemoryAttestations(set)
      attestations.admit(new MemoryAttestations(set).own().bytes)
      const udp = createUdpTransport({
        listen: [{ host: '127.0.0.1', port: 0 }],
        credentials: constantCredentials(set),
        readsPaired: () => true,
        attestations,
        clock,
        logger: recorder,
        metrics: recorder,
      })
      await sockets.adopt(udp, () => udp.stop()).start()
      const member = fakeMember(name, { self: members.length === 0 })
      members.push({
        ...member,
        endpoints: udp.listening(),
        record: { ...member.record, peerId: set.peerId },
      })
      transports.push(udp)
    }
    const membership = fakeMembership(members)
    const rpc = { handle() {}, request: async () => [] }
    const self = { name: 'node-0', peerId: '', version: '', zone: '' }
    const rows = []
    for (const [name, load] of cases) {
      const [viewer] = transports.map((datagrams) => {
        const node = new ClusterLoad(clock, () => load)
        node.use({ membership, datagrams, rpc })
        return node
      })
      const [startMs, cpuBefore] = [performance.now(), process.threadCpuUsage()]
      const survey = await (viewer as ClusterLoad).health()
      const json = JSON.stringify(
        clusterHealthView({ ...survey, self, revoked: new Set(), nowMs: Date.now() }),
      )
      const { user, system } = process.threadCpuUsage(cpuBefore)
      const { length } = encodeLoadMessage({ type: 'response', id: 1, load })
      const figures = [performance.now() - startMs, (user + system) / 1000, length, json.length / 1000]
      rows.push([name, survey.responses.size, ...figures.map(Math.round)])
    }
    return {
      columns: ['nodes', 'responses', 'time (ms)', 'CPU of all nodes (ms)', 'response body (B)', 'JSON (kB)'],
      rows,
      notes: ['All nodes share one thread, with a loopback socket each. Their reports are precomputed.'],
    }
  },
}
