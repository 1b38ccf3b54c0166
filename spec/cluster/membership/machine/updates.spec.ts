import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { MemberState } from '../../../../lib/base/core/peer.ts'
import { updatesMissingFrom } from '../../../../lib/cluster/membership/machine/exchange.ts'
import { MembershipMachine } from '../../../../lib/cluster/membership/machine/machine.ts'
import {
  decodeMessage,
  encodeMessage,
  type MemberUpdate,
  messageType,
} from '../../../../lib/cluster/membership/machine/messages.ts'
import { seededRng } from '../../../sim/random.ts'
import { fc } from '../../../support/fast-check.ts'
import { makeIdentity, makeSigned } from './fixtures.ts'

const identities = Array.from({ length: 7 }, makeIdentity)
const records = identities.map((identity) => makeSigned({ name: identity.peerId }, identity))
const [self, reporter] = [records[0]!, records[1]!]
const stranger = makeSigned()
/** A second record for each member, unknown to the machine. */
const newer = identities.map((identity) => makeSigned({ name: identity.peerId, sequence: 2 }, identity))

/** A machine that knows all of `records`. */
function makeMachine(): MembershipMachine {
  const machine = new MembershipMachine({
    self,
    incarnation: 2,
    rng: seededRng(1),
  })
  for (const signed of records.slice(1)) {
    const update = { shortId: signed.shortId, incarnation: 2, state: 'alive', hash: signed.hash } as const
    machine.step({ type: 'updates', from: reporter.record.peerId, updates: [update] }, 0)
    machine.step({ type: 'record', signed }, 0)
  }
  return machine
}

const member = fc.nat(records.length)
const shortIdAt = (index: number) => (records[index] ?? stranger).shortId
const update: fc.Arbitrary<MemberUpdate> = fc
  .record({
    about: member,
    isNewer: fc.boolean(),
    incarnation: fc.integer({ min: 1, max: 4 }),
    state: fc.constantFrom<MemberState>('alive', 'suspect', 'suspect', 'suspect', 'stalled', 'dead', 'left'),
    accusers: fc.uniqueArray(member, { maxLength: 4 }),
    refused: fc.nat(2),
  })
  .map(({ about, isNewer, incarnation, state, accusers, refused }) => ({
    shortId: shortIdAt(about),
    hash: ((isNewer ? newer : records)[about] ?? stranger).hash,
    incarnation,
    state,
    ...(accusers.length === 0 ? {} : { accusers: accusers.map(shortIdAt), refused }),
  }))

test('member state is encoded in the update wire format', async () => {
  let accusers = 0
  await fc.assert(
    fc.property(fc.array(update, { maxLength: 12 }), (updates) => {
      const machine = makeMachine()
      const head = { type: messageType.ping, sequence: 1, incarnation: 2, hash: reporter.hash }
      const event = { type: 'message', from: reporter.record.peerId, replyTo: undefined } as const
      machine.step({ ...event, body: encodeMessage({ ...head, updates }) }, 0)
      const effects = machine.step({ ...event, body: encodeMessage({ ...head, updates: [] }) }, 0)
      const known = new Map(machine.state().map((one) => [one.shortId, one]))
      for (const effect of effects) {
        if (effect.type !== 'send') continue
        const message = decodeMessage(effect.body)
        assert.deepEqual(encodeMessage(message), effect.body)
        for (const { refused = 0, ...told } of message.updates) {
          const { refused: expected = 0, ...rest } = known.get(told.shortId)!
          assert.deepEqual([told, refused], [rest, expected])
          accusers += told.accusers?.length ?? 0
        }
      }
    }),
  )
  assert.ok(accusers > 0)
})

test('pushes the updates that a peer lacks, omitting dead members unknown to it', () => {
  const said = (about: number, incarnation: number, state: MemberState, hash = records[about]!.hash) => {
    return { shortId: shortIdAt(about), hash, incarnation, state }
  }
  const theirs = [
    said(0, 2, 'alive'),
    said(1, 2, 'suspect'),
    said(2, 2, 'alive'),
    said(3, 3, 'alive'),
    said(4, 2, 'alive'),
  ]
  const same = said(0, 2, 'alive')
  const outdated = [said(1, 2, 'alive'), said(3, 2, 'dead')]
  const newerState = said(2, 2, 'dead')
  const newerRecord = said(4, 2, 'alive', newer[4]!.hash)
  const [unknown, deadAndUnknown] = [said(5, 1, 'suspect'), said(6, 1, 'dead')]
  const ours = [same, ...outdated, newerState, newerRecord, unknown, deadAndUnknown]
  assert.deepEqual(updatesMissingFrom(theirs, ours), [newerState, newerRecord, unknown])
  assert.deepEqual(updatesMissingFrom(ours, ours), [])
})
