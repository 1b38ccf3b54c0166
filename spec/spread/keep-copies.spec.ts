import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { PeerId } from '../../lib/core/peer-id.ts'
import { planCopies, reconcilerOf } from '../../lib/spread/plan/keep-copies.ts'
import { fakeDigest, fakeMember } from '../support/fake-cluster.ts'

const image = (name: string, copies: number, holders: string, content = name) => ({
  name,
  digest: fakeDigest(content),
  copies,
  holders: new Set(holders.split('') as PeerId[]),
})
const nodes = 'abcd'.split('') as PeerId[]

describe('the next order for images with too few copies', () => {
  const sizes = new Map(['app', 'db', 'big'].map((name) => [fakeDigest(name), name === 'big' ? 90 : 40]))
  /** With a budget of 100 on each node; `app`, `db` take 40 each, `big` takes 90. */
  const table: readonly [
    what: string,
    images: ReturnType<typeof image>[],
    order: unknown,
    blocked: object,
  ][] = [
    ['requests the configured number of copies', [image('app', 3, 'a')], ['app', 3, ''], {}],
    [
      'excludes nodes that would exceed the budget',
      [image('app', 3, 'a'), image('big', 1, 'b')],
      ['app', 3, 'b'],
      {},
    ],
    [
      'requests fewer copies if the budget requires it',
      [image('app', 3, 'a'), image('big', 2, 'bc')],
      ['app', 2, 'bc'],
      {},
    ],
    [
      'skips an image that fits on no node and takes the next',
      [image('big', 3, 'a'), image('app', 1, 'bcd'), image('db', 2, 'a')],
      ['db', 2, ''],
      { big: 'the other nodes would exceed keepBudget' },
    ],
    [
      'skips an image that every node holds',
      [image('app', 5, 'abcd')],
      undefined,
      { app: 'there are no other nodes' },
    ],
    [
      'skips an image whose manifest is unavailable',
      [image('gone', 2, 'a')],
      undefined,
      { gone: 'no node serves its manifest' },
    ],
    [
      'counts an image with two tags once',
      [image('app', 1, 'b'), image('app:same', 1, 'b', 'app'), image('db', 2, 'a')],
      ['db', 2, ''],
      {},
    ],
  ]
  for (const [what, images, order, blocked] of table) {
    it(what, () => {
      const due = new Set(
        images.filter(({ copies, holders }) => holders.size < copies).map(({ name }) => name),
      )
      const plan = planCopies(images, due, nodes, { sizes, budgetBytes: 100 })
      const response = plan.order && [plan.order.image.name, plan.order.copies, plan.order.except.join('')]
      assert.deepEqual([response, Object.fromEntries(plan.blocked)], [order, blocked])
    })
  }

  it('waits for images that are not due', () => {
    const plan = planCopies([image('app', 3, 'a')], new Set(), nodes, { sizes, budgetBytes: 100 })
    assert.deepEqual([plan.order, plan.blocked.size], [undefined, 0])
  })
})

it('the live server with the smallest peer ID is responsible for replication', () => {
  const members = ['n1', 'n2', 'n3', 'n4'].map((name) => {
    const member = fakeMember(name)
    return { ...member, record: { ...member.record, role: name === 'n1' ? 'agent' : 'server' } }
  })
  const [first, second] = members
    .filter(({ record }) => record.role === 'server')
    .toSorted((a, b) => (a.record.peerId < b.record.peerId ? -1 : 1))
  assert.equal(reconcilerOf(members), first)
  const without = members.map((member) => (member === first ? { ...member, state: 'dead' as const } : member))
  assert.equal(reconcilerOf(without), second)
  assert.equal(reconcilerOf(members.slice(0, 1)), undefined)
})
