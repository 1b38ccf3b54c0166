import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { RevokedNode } from '../../../lib/cluster/supervisor/rotation-admin.ts'
import { type InvalidatedSecrets, revocationSteps } from '../../../lib/tools/cli/revocation-steps.ts'

const tokens = [{ id: 'abcdefghij', description: 'rack-7' }]
const agent: RevokedNode = { name: 'a1', role: 'agent', tokens }
const server: RevokedNode = { name: 's2', role: 'server', tokens }

/** The remaining commands, in order. */
function commandsLeft(node: RevokedNode, ended: Partial<InvalidatedSecrets> = {}): readonly string[] {
  return revocationSteps(node, { tokens: false, ca: false, psk: false, ...ended })
    .filter((line) => line.startsWith('to do'))
    .flatMap((line) => line.match(/starling (?:trust|token) [a-z-]+(?: [a-z]{10}\b)?/g) ?? [])
}

const [deletion, renewal] = ['starling token delete abcdefghij', 'starling token create']
const [ca, psk] = ['starling trust rotate-ca', 'starling trust rotate-psk']

describe('the remaining steps after a revocation', () => {
  it("invalidate an agent's token and pre-shared key, unless already done", () => {
    assert.deepEqual(commandsLeft(agent), [deletion, psk, renewal])
    assert.deepEqual(commandsLeft(agent, { psk: true }), [deletion, renewal])
    assert.deepEqual(commandsLeft(agent, { psk: true, tokens: true }), [renewal])
    assert.deepEqual(commandsLeft({ ...agent, tokens: [] }, { psk: true }), [])
    const unknown = ['starling token list', 'starling token delete']
    assert.deepEqual(commandsLeft({ ...agent, tokens: null }, { psk: true, tokens: true }), unknown)
  })

  it("invalidate a server's tokens and CA keys before the pre-shared key", () => {
    assert.deepEqual(commandsLeft(server), [deletion, ca, psk, renewal])
    assert.deepEqual(commandsLeft(server, { psk: true }), [deletion, ca, psk, renewal])
    assert.deepEqual(commandsLeft(server, { psk: true, ca: true }), [deletion, renewal])
    assert.deepEqual(commandsLeft(server, { psk: true, ca: true, tokens: true }), [renewal])
  })
})
