import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import { peerIdFromPublicKey } from '../../../lib/base/core/peer-id.ts'
import { reconcile, withReleasedName, withRevocation } from '../../../lib/cluster/supervisor/revoke.ts'
import { withNode } from '../../../lib/cluster/trust/cluster-changes.ts'
import { mergeStates } from '../../../lib/cluster/trust/cluster-merge.ts'
import { type ClusterState, emptyState, isClosedName } from '../../../lib/cluster/trust/cluster-state.ts'
import { viewOf } from '../../../lib/cluster/trust/cluster-view.ts'
import {
  earliestNotBeforeMs,
  formatRevocations,
  isClosed,
  isRevokedBearer,
  maxRevocations,
  readRevocations,
  signRevocation,
} from '../../../lib/cluster/trust/revocation-list.ts'
import { makeTestAuthority, type TestAuthority } from '../../support/test-trust.ts'

const nowMs = Date.now()
const dayMs = 86_400_000
const by = 'server-1'
const peerIdOf = (text: string) => peerIdFromPublicKey(Buffer.alloc(32, `${text}.`))

let authority: TestAuthority
let start: ClusterState

const join = (state: ClusterState, name: string, identity = name) =>
  withNode(
    state,
    name,
    { password: { salt: '', hash: '' }, peerId: peerIdOf(identity), role: 'agent', p2p: [] },
    by,
  )
const revoke = (state: ClusterState, name: string, atMs = nowMs) => {
  const next = withRevocation(state, name, { reason: '', lifetimeMs: 90 * dayMs, nowMs: atMs, by })
  assert(next !== undefined, `${name} can be revoked`)
  return reconcile(next, state, by)
}
const entryOf = (state: ClusterState, identity: string) => {
  const entry = state.revocations[peerIdOf(identity)]
  assert(entry !== undefined)
  return entry
}

function stateUnder({ serverCa, clientCa }: TestAuthority): ClusterState {
  const pems = { serverCaPem: serverCa.certPem, clientCaPem: clientCa.certPem }
  return emptyState({ serverCa, clientCa, ...pems, keyring: ['aa'] }, by)
}

before(async () => {
  authority = await makeTestAuthority()
  start = stateUnder(authority)
})

describe('a revocation in the cluster state', () => {
  it('blocks a name until it is released, then accepts new certificates for it', () => {
    const closed = revoke(join(start, 'a'), 'a')
    assert.equal(isClosedName(closed, 'a'), true)
    assert.equal(withRevocation(closed, 'a', { reason: '', lifetimeMs: 0, nowMs, by }), undefined)
    const open = withReleasedName(closed, 'a', { nowMs: nowMs + 5_000, by })
    assert(open !== undefined)
    assert.equal(reconcile(open, closed, by), open)
    const heir = join(open, 'a', 'heir')
    assert.equal(isClosedName(heir, 'a'), false)
    const { revocations } = viewOf(heir)
    const notBeforeMs = earliestNotBeforeMs(revocations, 'a')
    assert.equal(isRevokedBearer(revocations, { name: 'a', peerId: peerIdOf('heir'), notBeforeMs }), false)
    assert.equal(isRevokedBearer(revocations, { name: 'a', notBeforeMs: nowMs - 300_000 }), true)
    const again = revoke(heir, 'a')
    assert.equal(Object.values(again.revocations).every(isClosed), true)
  })

  it('does not affect a previous owner of the name that has rejoined under another name', () => {
    const renamed = join(join(start, 'a', 'first'), 'b', 'first')
    const free = withReleasedName(renamed, 'a', { nowMs, by })
    assert(free !== undefined)
    const revoked = revoke(join(free, 'a', 'second'), 'a')
    assert.deepEqual([isClosedName(revoked, 'a'), isClosedName(revoked, 'b')], [true, false])
    const both = revoke(renamed, 'a')
    assert.equal(isClosedName(both, 'b'), true, 'the same machine under two names')
  })

  it('also blocks the name if an older release wrote it', () => {
    const joined = join(start, 'a')
    const revocation = { name: 'a', peerId: peerIdOf('a'), revokedMs: nowMs }
    const entry = {
      ...signRevocation(revocation, authority.serverCa),
      reason: '',
      stamp: { clock: 9, by: 'old' },
    }
    const theirs = { ...joined, revocations: { [entry.peerId]: entry } }
    const merged = reconcile(mergeStates(joined, theirs), joined, by)
    assert.equal(isClosed(entryOf(merged, 'a')), true)
    assert.equal(reconcile(merged, merged, by), merged)
    // The older server wrongly readmits the node under a new identity.
    const tricked = join(merged, 'a', 'a2')
    assert.equal(isClosedName(tricked, 'a'), true)
    // An operator has released the name on that server, and another machine has joined.
    const freed = { ...tricked, nodes: { a: { ...tricked.nodes.a!, free: true } } }
    const heir = join(freed, 'a', 'heir')
    const opened = reconcile(heir, tricked, by)
    assert.equal(isClosedName(opened, 'a'), false)
    assert.equal(entryOf(opened, 'a').revokedMs, nowMs)
  })

  it('is re-signed by the active CA when it arrives from a server that missed the rotation', async () => {
    const next = stateUnder(await makeTestAuthority())
    const late = revoke(join(start, 'a'), 'a')
    const moved = { ...next, authority: { ...next.authority, stamp: { clock: 99, by } } }
    const merged = reconcile(mergeStates(moved, late), moved, by)
    const text = formatRevocations(viewOf(merged).revocations)
    assert.equal(readRevocations(text, next.authority.serverCaPem, 'x').length, 1)
  })

  it('fails with a hint when the revocation list is full', () => {
    let full = start
    const revocations: Record<string, ClusterState['revocations'][string]> = {}
    for (let index = 0; index < maxRevocations; index += 1) {
      const peerId = peerIdOf(String(index))
      const old = { name: `n${index}`, peerId, revokedMs: nowMs - dayMs, signature: '', reason: '' }
      revocations[peerId] = { ...old, stamp: { clock: 1, by } }
    }
    full = { ...join(start, 'last'), revocations }
    const authorityFrom = (ms: number) => ({ ...full, authority: { ...full.authority, rotation: { ms } } })
    const terms = { reason: '', lifetimeMs: 90 * dayMs, by }
    assert.throws(() => withRevocation(authorityFrom(0), 'last', { ...terms, nowMs }), {
      code: 'REVOCATIONS_FULL',
      hint: /rotate-ca/,
    })
    // This test's CA is an hour old, so certificates from a day ago are no longer valid.
    const renewed = withRevocation(full, 'last', { ...terms, nowMs })
    const later = withRevocation(authorityFrom(0), 'last', { ...terms, nowMs: nowMs + 90 * dayMs })
    for (const state of [renewed, later]) {
      assert(state !== undefined)
      const told = viewOf(state).revocations
      assert.deepEqual([told.length, told.some(({ name }) => name === 'last')], [maxRevocations, true])
    }
  })
})
