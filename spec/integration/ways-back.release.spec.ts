import assert from 'node:assert/strict'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { PeerView, StatusView } from '../../lib/base/core/ops-view.ts'
import type { ClusterState } from '../../lib/cluster/trust/cluster-state.ts'
import { createJoinedNodes, firstToken, type JoinedNodes } from '../support/cluster/joined-nodes.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { waitState } from '../support/cluster/views.ts'
import { eventually } from '../support/eventually.ts'
import { hasProblem, problemCodesOf, problemText } from '../support/problems.ts'

const waits = { timeoutMs: 60_000, intervalMs: 100 }

let nodes: JoinedNodes
let server: ClusterNode
let second: ClusterNode
let agent: ClusterNode
let other: ClusterNode

async function starling(...args: readonly string[]): Promise<{ stdout: string; stderr: string }> {
  const run = await server.cli(...args)
  assert.equal(run.code, 0, run.stderr)
  return run
}

async function stateOf(node: ClusterNode): Promise<ClusterState> {
  return JSON.parse(await readFile(join(node.dir, 'data', 'server', 'state.json'), 'utf8')) as ClusterState
}

/** Waits until the node has lost contact with its peers, and asserts that it reports its revocation as the only cause. */
async function assertTellsThatItIsOut(node: ClusterNode, remedy: RegExp): Promise<void> {
  let status = await node.ops<StatusView>('status')
  const isTold = async () => {
    status = await node.ops<StatusView>('status')
    const { members } = status
    return hasProblem(status, 'NODE_REVOKED') && members.stalled + members.dead > 1
  }
  await eventually(isTold, waits).catch(() =>
    assert.fail(`it does not know that it is out: ${JSON.stringify(status)}`),
  )
  assert.match(problemText(status, 'NODE_REVOKED'), remedy)
  assert.deepEqual(
    problemCodesOf(status).filter((code) => /^(PEER_|NO_PEERS)/.test(code)),
    [],
  )
  assert.deepEqual(status.contacts, [])
}

describe('recovery from a revocation', () => {
  before(async () => {
    nodes = await createJoinedNodes()
    server = await nodes.add('server-1', { role: 'server', config: { 'embedded-registry': true } })
    await server.start()
    const through = { server, token: await firstToken(server, 'server') }
    second = await nodes.add('server-2', { role: 'server', through, config: { 'embedded-registry': true } })
    const token = await firstToken(server, 'node')
    agent = await nodes.add('a1', { through: { server, token } })
    other = await nodes.add('a2', { through: { server, token } })
    await Promise.all([second, agent, other].map((node) => node.start()))
    await waitState([server, other], [server, second, agent, other], 'alive', 60_000)
  })
  after(() => nodes?.[Symbol.asyncDispose]())

  it('a revoked agent cannot rejoin with its token and a new identity until an operator releases its name', async () => {
    const { stderr } = await starling('node', 'revoke', 'a1', '--rotate-psk')
    assert.match(
      stderr,
      /^done: revoked all certificates and identities of a1; .*"starling node forget a1"$/m,
    )
    assert.match(stderr, /^to do immediately: the node has a token .*: starling token delete [a-z2-7]{10}$/m)
    assert.doesNotMatch(stderr, /^to do: .*rotate-psk/m)
    await assertTellsThatItIsOut(agent, /"starling node forget a1"/)
    await agent.stop()
    await rm(join(agent.dir, 'data', 'trust'), { recursive: true })
    agent.launch()
    await eventually(() => !agent.running, { ...waits, what: 'the rejected node exits' })
    assert.match(agent.logTail(), /a1 was revoked.*starling node forget a1/)
    assert.match((await starling('node', 'list')).stdout, /^a1 .* 20\d\d-\S+Z$/m)
    await starling('node', 'forget', 'a1')
    await agent.start()
    await eventually(async () => {
      const peers = await other.ops<PeerView[]>('peers')
      return peers.some(({ name, state }) => name === 'a1' && state === 'alive')
    }, waits)
    await eventually(async () => /^revoked: +none$/m.test((await other.cli('status')).stdout), waits)
  })

  it('a revoked server receives no new keys, even if its name was released and it has the old CA keys', async () => {
    const { stderr } = await starling('node', 'revoke', 'server-2', '--delete-tokens')
    assert.match(stderr, /^to do: rotate both CAs.*starling trust rotate-ca$/m)
    assert.doesNotMatch((await starling('token', 'list')).stdout, /\bgood\b/)
    await assertTellsThatItIsOut(second, /"starling node forget server-2"/)
    await second.stop()
    await starling('node', 'forget', 'server-2')
    await second.start()
    const before = await stateOf(second)
    await starling('trust', 'rotate-ca')
    await starling('trust', 'rotate-psk')
    await eventually(
      () => second.logs().some(({ reason }) => /server-2|certificate/.test(String(reason))),
      waits,
    )
    await eventually(
      async () => hasProblem(await second.ops<StatusView>('status'), 'SERVERS_DIVERGED', 'server-1'),
      waits,
    )
    const { authority } = await stateOf(server)
    assert.notEqual(authority.serverCa.certPem, before.authority.serverCa.certPem)
    assert.deepEqual((await stateOf(second)).authority, before.authority)
    assert.match((await server.cli('status')).stdout, /^servers: +server-1;/m)
  })
})
