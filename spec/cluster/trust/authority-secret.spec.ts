import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { makeAuthorityFiles } from '../../../lib/cluster/trust/authority.ts'
import {
  type AuthorityData,
  readAuthoritySecret,
  renderAuthoritySecret,
  rotateAuthority,
} from '../../../lib/cluster/trust/authority-secret.ts'

const fresh = () =>
  makeAuthorityFiles({ notBeforeMs: Date.now() - 1000, notAfterMs: Date.now() + 86_400_000 })
const count = (data: AuthorityData) => [
  data['server-ca.crt']?.match(/BEGIN/g)?.length,
  data['client-ca.crt']?.match(/BEGIN/g)?.length,
  data.psk?.trim().split('\n').length,
]

describe('the authority Secret', () => {
  it('is read back as it was written', async () => {
    const data = await fresh()
    const secret = renderAuthoritySecret(data, 'mine', 'space')
    assert.deepEqual(readAuthoritySecret(secret), { data, name: 'mine', namespace: 'space' })
  })

  it('rotates in three steps, with the key always matching the first certificate', async () => {
    const [old, next] = [await fresh(), await fresh()]
    const one = await rotateAuthority(old, async () => next)
    assert.deepEqual([one.step, count(one.data)], [1, [2, 2, 2]])
    assert.equal(one.data['server-ca.key'], old['server-ca.key'])
    const two = await rotateAuthority(one.data, fresh)
    assert.deepEqual([two.step, count(two.data)], [2, [2, 2, 2]])
    assert.equal(two.data['server-ca.key'], next['server-ca.key'])
    assert.ok(two.data['server-ca.crt']?.startsWith(next['server-ca.crt'].trim()))
    assert.ok(two.data.psk?.startsWith(next.psk))
    const three = await rotateAuthority(two.data, fresh)
    assert.equal(three.step, 3)
    const trimmed = (data: AuthorityData) =>
      Object.fromEntries(Object.entries(data).map(([key, text]) => [key, text.trim()]))
    assert.deepEqual(trimmed(three.data), trimmed(next))
  })

  it('without CAs rotates only the PSK, in the same three steps', async () => {
    const [{ psk: old }, next] = [await fresh(), await fresh()]
    let data: AuthorityData = { psk: old }
    for (const [step, psk] of [
      [1, old + next.psk],
      [2, next.psk + old],
      [3, next.psk],
    ]) {
      const read = readAuthoritySecret(renderAuthoritySecret(data, 'mine', undefined))
      const rotated = await rotateAuthority(read.data, async () => next)
      assert.deepEqual([rotated.step, rotated.data.psk], [step, psk])
      data = rotated.data
    }
    assert.deepEqual(data, { psk: next.psk })
  })

  it('never quotes invalid input in an error', () => {
    for (const text of [
      'hunter2',
      '{"kind":"Secret","data":{"password":"aHVudGVyMg=="}}',
      'null',
      '{"kind":"List"}',
    ]) {
      assert.throws(
        () => readAuthoritySecret(text),
        (error: { format(): string }) => !/hunter2|aHVudGVyMg/.test(error.format()),
      )
    }
  })
})
