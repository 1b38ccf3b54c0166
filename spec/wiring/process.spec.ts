// `starling agent` and `starling server` as processes, and the variables and options of the chart's pod.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import type { ClusterHealthView } from '../../lib/base/core/activity-view.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import type { OutageReadiness } from '../../lib/base/core/outage-readiness.ts'
import { createBootKeys, writeBootFiles } from '../support/boot-entry.ts'
import { reserveAddress } from '../support/cluster/network.ts'
import { opsGet, opsJson } from '../support/cluster/ops-client.ts'
import { eventually } from '../support/eventually.ts'
import { endBy, startOwned } from '../support/processes.ts'
import { starlingSource } from '../support/starling-program.ts'
import { largeHeap } from '../support/test-run/groups.ts'
import { createCluster, mirrorsNothing } from './harness/cluster.ts'
import { becomes, changes, startsWith } from './harness/features.ts'
import { ports, type TestNode, waits } from './harness/node.ts'

const cluster = await createCluster()
const { api } = cluster
const boot = { 'boot.port': ports.other, 'boot.dir': join(cluster.dir, 'boot') }
const a = await cluster.start('a', boot)
// biome-ignore lint/suspicious/noTemplateCurlyInString: a variable of config.yaml
const b = await cluster.add('b', { bootstrap: [], 'node.zone': '${NODE_ZONE:-}' })
const server = await cluster.addMachine(
  'server',
  { ...mirrorsNothing, 'supervisor.listen': `$ADDRESS:${ports.supervisor}` },
  'server',
)
const taint = { key: 'starling/starting', effect: 'NoSchedule' }

function launch(t: TestContext, node: TestNode, args: readonly string[], variables = {}) {
  const preload = `--import=${join(import.meta.dirname, 'harness/host-paths.ts')}`
  const env = { ...process.env, NODE_NAME: node.name, ...variables }
  const child = startOwned(
    process.execPath,
    // With this process's flags, the child can use its compile cache.
    [...largeHeap, preload, starlingSource, ...args, `--config=${node.configFile}`],
    { env },
  )
  t.after(() => endBy(child, 'SIGKILL'))
  let log = ''
  t.after(() => t.passed || console.error(`exit code ${child.exitCode}, log:\n${log}`))
  child.stderr?.on('data', (text) => {
    log += text
  })
  const ask = <T>(path: string) => opsJson<T>(node.at('ops.sock'), path)
  return { child, ask, log: () => log, status: () => eventually(() => ask<StatusView>('status'), waits) }
}

changes(
  'starling agent',
  'starts without the API server, then finds its zone and its peers there, pins its image, removes its taint, and stops on SIGTERM',
  async (t) => {
    const image = await cluster.registry.push()
    await b.pull(image)
    using pod = b.schedule(image, 'starling').start()
    api.node.spec.taints = [taint]
    api.node.metadata.labels = { zone: 'east' }
    api.endpoints = [a, b, server].map(({ name, address }) => ({ nodeName: name, addresses: [address] }))
    await writeBootFiles(boot['boot.dir'], (await createBootKeys([a.address, b.address])).data)
    await b.write({ removeHostsAtStop: true, 'prefetch.enabled': true, ...boot })
    const options = [
      `--startup-taint=${taint.key}`,
      '--startup-taint-timeout=1h',
      '--zone-label=zone',
      '--peer-service=starling/nodes',
      '--list-pods',
    ]
    const variables = {
      STARLING_POD_NAME: pod.name,
      STARLING_POD_NAMESPACE: pod.namespace,
      STARLING_PROGRAM_DIR: b.at('missing'),
      STARLING_PROGRAM_DIGEST: '0',
    }
    const reachable = Promise.withResolvers<void>()
    t.after(() => reachable.resolve())
    api.reachable = reachable.promise
    const { child, ask, status } = launch(t, b, ['agent', ...options], variables)
    const metrics = async () => (await opsGet(b.at('ops.sock'), '/api/v1/metrics', waits.timeoutMs)).body
    const zonesInMetrics = async () => (await metrics()).match(/(?<=^starling_node_info.*zone=")\w*/gm)
    await becomes(async () => [await b.usesMirror(), await zonesInMetrics()], [true, ['']])
    reachable.resolve()
    // The agent repeats the request for its zone independently of that for its taint.
    await becomes(async () => [api.node.spec.taints, (await status()).zone], [[], 'east'])
    const { zone, members, problemDetails = [] } = await status()
    const codes = problemDetails.map(({ code }) => code)
    assert.deepEqual(
      [zone, members.alive, codes.includes('PROGRAM_MISSING'), codes.includes('CONFIG_INEFFECTIVE')],
      ['east', 2, true, false],
    )
    assert.deepEqual([await zonesInMetrics(), codes.includes('RESTART_REQUIRED')], [['east'], false])
    await becomes(() => a.view.peers().find(({ name }) => name === 'b')?.zone, 'east')
    await becomes(async () => [b.hasPinned(image), await b.usesMirror()], [true, true])
    const bootObstacles = async () =>
      (await ask<OutageReadiness>('outage')).bootEntry?.notReady.map(({ reason }) => reason)
    await becomes(bootObstacles, ['one-holder'])
    await a.pull(image)
    await becomes(bootObstacles, [])
    await b.write({ removeHostsAtStop: true }, '# revision: 0123abcd\n')
    await becomes(
      async () => (await ask<ClusterHealthView>('cluster')).nodes.find(({ self }) => self)?.configRevision,
      '0123abcd',
    )
    assert.match(await metrics(), /^starling_expected_nodes 3$/m)
    await endBy(child, 'SIGTERM')
    assert.deepEqual([child.exitCode, await b.usesMirror()], [0, false])
    await becomes(() => a.view.peers().find(({ name }) => name === 'b')?.state, 'left')
  },
)

it('an agent with an external address reads its Node before it starts, and needs no reload', async (t) => {
  const address = reserveAddress()
  api.node.status.addresses = [{ type: 'ExternalIP', address }]
  await b.write({ 'p2p.advertise': [b.address, `[\${NODE_EXTERNAL_IP}]:${ports.p2p}`] })
  const options = ['--external-ip', '--peer-service=starling/nodes']
  launch(t, b, ['agent', ...options], { NODE_EXTERNAL_IP: b.address })
  await becomes(() => JSON.stringify(a.view.peers()).includes(`${address}:`), true)
  const { body } = await opsGet(b.at('ops.sock'), '/api/v1/metrics', waits.timeoutMs)
  assert.doesNotMatch(body, /^starling_reloads_total [1-9]/m)
})

it('an agent that cannot start removes its taint, and exits with an error', async (t) => {
  for (const [settings, exitCode] of [
    [{ unknown: 'key' }, 2],
    [{ 'trust.psk': 'missing' }, 1],
  ] as const) {
    api.node.spec.taints = [taint]
    await b.write(settings)
    const { child } = launch(t, b, ['agent', `--startup-taint=${taint.key}`, '--startup-taint-timeout=1h'])
    await becomes(() => [child.exitCode, api.node.spec.taints], [exitCode, []])
  }
})

changes('starling server', 'creates the keys and the tokens of a cluster', async (t) => {
  assert.equal(existsSync(server.at('data/server/node-token')), false)
  const { role } = await launch(t, server, ['server']).status()
  assert.deepEqual([role, existsSync(server.at('data/server/node-token'))], ['server', true])
})

startsWith('log.level', 'selects the lines of the log', async (t) => {
  for (const level of ['info', 'error']) {
    await b.write({ ...mirrorsNothing, 'log.level': level })
    const { child, status, log } = launch(t, b, ['agent'])
    await status()
    await Promise.all([endBy(child, 'SIGTERM'), once(child, 'close')])
    assert.equal(log().includes('"level":"info"'), level === 'info', log())
  }
})
