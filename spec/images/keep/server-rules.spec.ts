import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { revisionOf, ServerRules, type ServerRulesOptions } from '../../../lib/images/keep/server-rules.ts'

it("an agent requests its servers' rules once, keeps them through an outage and a restart, and drops deleted ones", async () => {
  const keep = { rules: [{ images: 'r.test', copies: 2 }], budgetBytes: 1 }
  const peerId = 'server' as PeerId
  let [nowMs, requests] = [0, 0]
  let servers: ReturnType<ServerRulesOptions['servers']> = []
  const rules = new ServerRules({
    servers: () => servers,
    request: async () => (++requests > 0 ? keep : undefined),
    clock: { monotonicMs: () => nowMs, wallMs: () => nowMs },
  })
  async function after(seconds: number, ...revisions: (number | undefined)[]) {
    servers = revisions.map((revision) => ({ peerId, revision }))
    for (const untilMs = nowMs + 1000 * seconds; nowMs < untilMs; nowMs += 5000) await rules.refresh()
    return rules.isKnown ? rules.current : 'unknown'
  }
  assert.equal(await after(600), 'unknown')
  assert.equal(await after(60, undefined, revisionOf(keep)), keep)
  assert.equal(await after(600), keep)
  assert.equal(await after(30, undefined), keep)
  assert.equal(await after(30, undefined), undefined)
  assert.equal(requests, 1)
})
