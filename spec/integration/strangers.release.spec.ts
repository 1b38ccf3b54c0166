import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { createJoinedNodes, type JoinedNodes } from '../support/cluster/joined-nodes.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { type ClientTls, fetchRegistry } from '../support/cluster/registry-client.ts'
import { elapse } from '../support/elapse.ts'
import { runToEnd } from '../support/processes.ts'

const perSecond = 300
const seconds = 4
const opsPort = 9346

describe('300 unauthenticated connections per second from the address of a member', () => {
  let all: JoinedNodes
  let node: ClusterNode
  let tls: ClientTls
  before(async () => {
    all = await createJoinedNodes()
    const address = all.network.addressOf(0)
    const ops = { socket: join(all.dir, 'server-1', 'ops.sock'), listen: `${address}:${opsPort}` }
    node = await all.add('server-1', { role: 'server', config: { 'embedded-registry': true, ops } })
    await node.start()
    tls = await node.clientTls()
  })
  after(() => all[Symbol.asyncDispose]())

  for (const [what, port, path] of [
    ['the registry', 6443, '/v2/'],
    ['the supervisor', 9345, '/healthz'],
    ['ops.listen', opsPort, '/api/v1/status'],
  ] as const) {
    it(`cause no failed request from the member to ${what}`, async (t) => {
      let over = false
      const source = join(import.meta.dirname, 'flood', 'strangers.ts')
      const args = [source, node.address, String(port), String(perSecond), String(seconds)]
      const strangers = runToEnd(process.execPath, args, { timeoutMs: 60_000 }).finally(() => {
        over = true
      })
      const failed: string[] = []
      const tookMs: number[] = []
      async function member(): Promise<void> {
        while (!over) {
          const startedMs = performance.now()
          const url = new URL(path, `https://${node.address}:${port}`)
          const answer = await fetchRegistry(url, tls).catch(String)
          tookMs.push(performance.now() - startedMs)
          if (typeof answer === 'string' || answer.status !== 200) {
            failed.push(typeof answer === 'string' ? answer : String(answer.status))
          }
          await elapse(20, 'the pace of requests')
        }
      }
      await Promise.all([member(), member(), member()])
      const { stdout } = await strangers
      t.diagnostic(`${tookMs.length} requests, the slowest took ${Math.round(Math.max(...tookMs))} ms`)
      assert.equal(Number(stdout), perSecond * seconds)
      assert.ok(tookMs.length >= 20, `${tookMs.length} requests`)
      assert.deepEqual([...new Set(failed)], [], `${failed.length} of ${tookMs.length} requests failed`)
    })
  }
})
