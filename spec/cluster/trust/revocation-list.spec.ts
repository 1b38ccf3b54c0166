import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import type { Revocation } from '../../../lib/base/core/credentials.ts'
import { peerIdFromPublicKey } from '../../../lib/base/core/peer-id.ts'
import {
  backdateMs,
  closedSince,
  earliestNotBeforeMs,
  formatRevocations,
  isRevokedBearer,
  maxRevocations,
  mergeRevocations,
  readRevocations,
  revokedAtMs,
  signRevocation,
} from '../../../lib/cluster/trust/revocation-list.ts'
import { makeTestAuthority, makeTestCredentials, type TestAuthority } from '../../support/test-trust.ts'

let authority: TestAuthority
let list: Revocation[]

before(async () => {
  authority = await makeTestAuthority()
  list = []
  for (const name of ['node-7', 'node-9']) {
    const { peerId } = await makeTestCredentials(name, { authority })
    list.push({ name, peerId, revokedMs: 1_700_000_000_000 })
  }
})

const read = (text: string, pem = authority.serverCa.certPem) => readRevocations(text, pem, 'list.json')
const write = (entries: readonly Revocation[], ca = authority.serverCa) =>
  formatRevocations(entries.map((entry) => signRevocation(entry, ca)))
const unsigned = (entries: readonly Revocation[]) =>
  entries.map(({ name, peerId, revokedMs }) => ({ name, peerId, revokedMs }))

describe('the revocation list', () => {
  it('round-trips regardless of entry order', () => {
    const sorted = [...list].sort((a, b) => (a.peerId < b.peerId ? -1 : 1))
    for (const entries of [list, [...list].reverse()]) {
      assert.deepEqual(unsigned(read(write(entries))), sorted)
    }
    assert.deepEqual(read(write([])), [])
  })

  it('accepts signatures from any trusted root, as during a CA rotation', async () => {
    const next = await makeTestAuthority()
    const text = write(list, next.serverCa)
    assert.throws(() => read(text), { code: 'TRUST_FILE_INVALID', reason: 'untrusted' })
    assert.equal(read(text, `${authority.serverCa.certPem}${next.serverCa.certPem}`).length, 2)
  })

  it('causes a one-line error if it is modified, truncated or malformed', () => {
    const text = write(list)
    for (const wrong of [
      text.replace('node-7', 'node-8'),
      text.replace('1700000000000', '1700000000001'),
      text.slice(0, -20),
      '',
      'null',
      '[]',
      '{"format":2}',
      '{"format":1}',
      write([{ ...list[0]!, peerId: 'nobody' as never }]),
      write([{ ...list[0]!, revokedMs: 0.5 }]),
      write([{ ...list[0]!, name: 'x'.repeat(300) }]),
    ]) {
      assert.throws(() => read(wrong), { code: 'TRUST_FILE_INVALID' }, wrong.slice(0, 60))
    }
  })

  it('loses no entry in a merge', () => {
    const [first, second] = list as [Revocation, Revocation]
    assert.deepEqual(mergeRevocations([first], [second, first]), [first, second])
  })

  it('keeps the latest 2,000 entries and stays within the size limit', async () => {
    const many = Array.from({ length: maxRevocations + 1 }, (_, index): Revocation => {
      const peerId = peerIdFromPublicKey(Buffer.alloc(32, `${index}.`))
      return { name: `node-${index}`, peerId, revokedMs: closedSince(1_000 + index) }
    })
    const names = (entries: readonly Revocation[]) => new Set(entries.map(({ name }) => name))
    const read1 = names(read(write(many)))
    assert.deepEqual([read1.size, read1.has('node-0'), read1.has('node-1')], [maxRevocations, false, true])
    const merged = names(mergeRevocations(many.slice(0, 1), many.slice(1)))
    assert.deepEqual([merged.size, merged.has('node-0')], [maxRevocations, false])
  })

  it('revokes every certificate for a blocked name, regardless of its date', () => {
    const [{ name, peerId }] = list as [Revocation]
    const closed = [{ name, peerId, revokedMs: closedSince(1_700_000_000_000) }]
    for (const notBeforeMs of [0, 1_700_000_000_000, Date.now() + 10 * 365 * 86_400_000]) {
      assert.equal(isRevokedBearer(closed, { name, notBeforeMs }), true)
    }
    assert.equal(isRevokedBearer(closed, { name: 'node-8', notBeforeMs: 0 }), false)
    assert.equal(revokedAtMs(closed[0]!), 1_700_000_000_000)
  })

  it('still revokes the old identity and certificates after a name is released', () => {
    const [{ name, peerId, revokedMs }] = list as [Revocation]
    const isOut = (notBeforeMs: number, more = {}) => isRevokedBearer(list, { name, notBeforeMs, ...more })
    assert.equal(isOut(revokedMs - 3_600_000), true)
    assert.equal(isOut(revokedMs + 1_000 - backdateMs), false)
    assert.equal(isOut(earliestNotBeforeMs(list, name)), false)
    assert.equal(isOut(earliestNotBeforeMs(list, name) - 1_000), true)
    assert.equal(isOut(revokedMs + 3_600_000, { peerId }), true)
    assert.equal(isOut(revokedMs + 3_600_000, { peerId, name: 'node-8' }), true)
    assert.equal(earliestNotBeforeMs(list, 'node-8'), 0)
  })
})
