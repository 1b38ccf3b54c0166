// A server, and the agents that join it with a token.

import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { checkServerIdentity } from 'node:tls'
import { keptNamespace } from '../../lib/base/core/kept-image.ts'
import { systemClock } from '../../lib/base/system/clock.ts'
import { type RecordedFiles, restoreFiles } from '../support/recorded-files.ts'
import { readReleased, releasesWith } from '../support/released-fixtures.ts'
import { createCluster } from './harness/cluster.ts'
import { becomes, changes, reloadsOn, restartsOn, startsWith } from './harness/features.ts'
import { ports, type Settings, type TestNode } from './harness/node.ts'

const cluster = await createCluster()
const serverSettings = { 'supervisor.listen': `$ADDRESS:${ports.supervisor}`, flights: false }
const server = await cluster.addMachine('server', serverSettings, 'server')
const url = `https://${server.address}:${ports.supervisor}`
const joining = { server: url, tokenFile: server.at('data/server/node-token') }
const agent = await cluster.addMachine('agent', { ...joining, flights: false })
const lone = await cluster.addMachine('lone', serverSettings, 'server')
await server.start()
await agent.start()

/** Changes only the server, whose agents must follow. */
const reloads = reloadsOn({ reload: (settings) => server.reload(settings) })
const trustFile = (node: TestNode, name: string) => readFile(node.at('data/trust', name), 'utf8')
const nodeNames = async () =>
  JSON.parse(await server.run('node', 'list', '--output=json')).map(({ name }: TestNode) => name)
let newcomers = 0

/** Starts a new agent, and stops it again. Returns the agent, or the code of its refusal. */
async function join(settings: Settings = {}, name = `new-${++newcomers}`): Promise<TestNode | string> {
  const node = await cluster.addMachine(name, { ...joining, ...settings })
  return node.start().then(
    () => node.stop().then(() => node),
    ({ code }) => code,
  )
}

const outcomeOf = async (joined: Promise<TestNode | string>) =>
  typeof (await joined) === 'string' ? joined : 'joined'
const withToken = (token: string) => outcomeOf(join({ tokenFile: undefined, token }))
const falsified = (token: string) => token.trim().replace(/.{32}$/, '0'.repeat(32))

describe('a server on its own', () => {
  const restarts = restartsOn(lone)
  const other = `${lone.address}:${ports.other}`

  restarts('supervisor.listen', 'moves its API', {
    cases: [
      [other, true],
      [`${lone.address}:${ports.supervisor}`, false],
    ],
    observe: async () => (await lone.statusOf(`https://${other}/`)) !== 'ECONNREFUSED',
  })

  restarts('supervisor.names', 'adds a name to its certificate', {
    cases: [
      [['balancer.test'], true],
      [[], false],
    ],
    observe: async () =>
      typeof (await lone.statusOf(`https://${lone.address}:${ports.supervisor}/`, {
        servername: 'balancer.test',
      })) === 'number',
  })

  restarts('supervisor.advertise', 'lets nodes reach it at another address', {
    cases: [
      [`${agent.address}:${ports.other}`, true],
      [undefined, false],
    ],
    observe: async () =>
      typeof (await lone.statusOf(`https://${lone.address}:${ports.supervisor}/`, {
        checkServerIdentity: (_, certificate) => checkServerIdentity(agent.address, certificate),
      })) === 'number',
  })
})

reloads('supervisor-metrics', 'serves the metrics on its port', {
  cases: [
    [true, 200],
    [false, 404],
  ],
  observe: () => agent.statusOf(`${url}/metrics`),
  waits: true,
})

reloads('supervisor.certificateLifetime', 'sets the validity of a new certificate', {
  cases: [
    ['10d', 10],
    [undefined, 90],
  ],
  async observe() {
    const { validToDate } = new X509Certificate(await trustFile((await join()) as TestNode, 'client.crt'))
    return Math.round((validToDate.getTime() - Date.now()) / 86_400_000)
  },
})

startsWith('server', 'names the server that an agent joins', async () => {
  const outcomes = [
    await outcomeOf(join({ server: undefined, tokenFile: undefined })),
    await outcomeOf(join()),
  ]
  assert.deepEqual(outcomes, ['TRUST_FILE_INVALID', 'joined'])
})

startsWith('token', 'has its token', async () => {
  const token = (await readFile(joining.tokenFile, 'utf8')).trim()
  assert.deepEqual([await withToken(falsified(token)), await withToken(token)], ['JOIN_REFUSED', 'joined'])
})

startsWith('tokenFile', 'names a file with it', async () => {
  const tokenFile = server.at('wrong-token')
  await writeFile(tokenFile, falsified(await readFile(joining.tokenFile, 'utf8')), { mode: 0o600 })
  assert.deepEqual(
    [await outcomeOf(join({ tokenFile })), agent.view.status().cluster?.follows],
    ['JOIN_REFUSED', url],
  )
})

changes('starling token create', 'admits an agent', async () => {
  const { token } = JSON.parse(await server.run('token', 'create', '--output=json'))
  assert.equal(await withToken(token), 'joined')
})

changes('starling token delete', 'ends that', async () => {
  const { id, token } = JSON.parse(await server.run('token', 'create', '--output=json'))
  await server.run('token', 'delete', id)
  assert.equal(await withToken(token), 'JOIN_REFUSED')
})

changes('starling node forget', 'lets another machine take a name', async () => {
  await join({}, 'old')
  const takeName = () => outcomeOf(join({ 'node.name': 'old' }))
  assert.equal(await takeName(), 'JOIN_REFUSED')
  await server.run('node', 'forget', 'old')
  assert.equal(await takeName(), 'joined')
})

reloads('supervisor.keepNames', "reserves an absent node's name", {
  async prepare() {
    await join({}, 'absent')
    // Two minutes pass. The clock is monotonic, so it stays ahead.
    const { monotonicMs } = systemClock
    Object.assign(systemClock, { monotonicMs: () => monotonicMs() + 120_000 })
  },
  cases: [
    ['1h', 'JOIN_REFUSED'],
    ['1m', 'joined'],
  ],
  observe: () => outcomeOf(join({ 'node.name': 'absent' })),
})

async function rotates(command: string, file: string): Promise<void> {
  for (const name of await nodeNames())
    if (name !== 'server' && name !== 'agent') await server.run('node', 'forget', name)
  const before = await trustFile(agent, file)
  await server.run('trust', command)
  await becomes(async () => (await trustFile(agent, file)).includes(before.trim()), false)
}

changes('starling trust rotate-psk', "replaces an agent's key", () => rotates('rotate-psk', 'psk'))
changes('starling trust rotate-ca', "replaces an agent's CA", () => rotates('rotate-ca', 'server-ca.crt'))

reloads('embedded-registry', 'starts and ends sharing on every node', {
  cases: [
    [true, [2, 2]],
    [false, [0, 0]],
  ],
  observe: () => [server, agent].map(({ view }) => view.status().members.alive),
  waits: true,
})

it("an agent follows its server's keep rules", async () => {
  await server.reload({ 'embedded-registry': true, keep: [{ images: 'registry.test', copies: 2 }] })
  // A copy that is declined is offered again only after a pause.
  await becomes(() => agent.view.status().keep?.copies, 0)
  const image = await cluster.seed(server)
  await becomes(() => [server, agent].map((node) => node.holds(image, keptNamespace)), [true, true])
  assert.partialDeepStrictEqual(agent.view.status(), {
    role: 'agent',
    cluster: { servers: ['server'], embeddedRegistry: true },
  })
})

it('a server signs the orders of starling spread', async () => {
  await server.reload({ 'embedded-registry': true })
  await becomes(() => server.view.status().members.alive, 2)
  const image = await cluster.seed(server)
  await server.run('spread', image.name)
  assert.ok(agent.holds(image))
})

changes('starling node revoke', 'shuts an agent out', async () => {
  await server.reload({ 'embedded-registry': true })
  await becomes(() => agent.statusOf(`https://${server.address}:${ports.registry}/v2/`), 200)
  await server.run('node', 'revoke', 'agent')
  await becomes(
    async () => [
      (await agent.statusOf(`https://${server.address}:${ports.registry}/v2/`)) === 200,
      server.view.status().members.alive,
      agent.problems().includes('NODE_REVOKED'),
    ],
    [false, 1, true],
  )
})

describe('on the recorded data of a cluster with a revoked node', () => {
  const revokedOn = async (node: TestNode) => (await node.run('status')).match(/^revoked: +(.*)$/m)?.[1]

  for (const release of releasesWith('revoked-node'))
    it(`an agent without a server, and a server, list the name that ${release} has revoked`, async () => {
      const recorded = readReleased<Record<'server' | 'agent', RecordedFiles>>(release, 'revoked-node')
      const upgraded = await cluster.addMachine(`server-${release}`, serverSettings, 'server')
      await upgraded.start()
      const settings = {
        server: `https://${upgraded.address}:${ports.supervisor}`,
        tokenFile: upgraded.at('data/server/node-token'),
      }
      const follower = await join(settings)
      assert.ok(typeof follower !== 'string')
      await upgraded.stop()
      const { authority } = JSON.parse(await readFile(upgraded.at('data/server/state.json'), 'utf8'))
      const values = {
        authority: JSON.stringify(authority),
        server: upgraded.address,
        agent: follower.address,
      }
      for (const [node, files] of [
        [follower, recorded.agent],
        [upgraded, recorded.server],
      ] as const) {
        await restoreFiles(node.at('data'), files, values)
        await node.start()
        assert.equal(await revokedOn(node), 'worker-3')
        await node.stop()
      }
    })
})
