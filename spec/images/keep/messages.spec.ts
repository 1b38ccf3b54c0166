import assert from 'node:assert/strict'
import { it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import {
  type KeptImage,
  keptCopyOf,
  keptLabel,
  keptName,
  maxKeptTags,
  mergeKept,
} from '../../../lib/base/core/kept-image.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { parseStoredName } from '../../../lib/base/core/reference.ts'
import {
  parseRequest,
  parseResponse,
  parseRules,
  requestSender,
  responseMessage,
} from '../../../lib/images/keep/messages.ts'
import { keepResponses } from '../../../lib/images/keep/plan/placement.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { fc } from '../../support/fast-check.ts'

const name = {
  registry: 'r.test:5000',
  repository: 'team/app',
  digest: fakeDigest('index'),
  path: [fakeDigest('manifest')],
}
const tags = fc.array(fc.record({ tag: fc.stringMatching(/^[a-z]$/), atMs: fc.nat(5) }), {
  maxLength: 30,
  size: 'max',
})
const images = fc
  .record({ tags, sinceMs: fc.nat(), lastUsedMs: fc.nat(), isImport: fc.boolean() })
  .map((fields): KeptImage => structuredClone(mergeKept({ ...name, ...fields })))

it('records merge alike in any order, and survive the wire with unknown fields', async () => {
  await fc.assert(
    fc.property(images, images, (a, b) => {
      const image = mergeKept(a, b)
      assert.deepEqual(mergeKept(mergeKept(b, a), a), image)
      const request = { type: 'keep', image, isPulling: false }
      assert.deepEqual(
        parseRequest(JSON.parse(JSON.stringify({ ...request, image: { ...image, later: 1 } }))),
        request,
      )
    }),
  )
})

it('a message with any value in a field is rejected, or still names an image', async () => {
  await fc.assert(
    fc.property(images, fc.nat(7), fc.jsonValue(), (image, field, value) => {
      const request = parseRequest({
        type: 'keep',
        image: { ...image, [Object.keys(image)[field] ?? '']: value },
      })
      if (request?.type === 'keep')
        assert.equal(parseStoredName(keptName(request.image))?.registry, request.image.registry)
      assert.equal(parseResponse({ response: value }), 'declined')
      assert.deepEqual(parseRules({ rules: [value], budgetBytes: 1 })?.rules, [])
      assert.equal(keptCopyOf({ [keptLabel]: JSON.stringify(value) }), undefined)
    }),
    { numRuns: 500 },
  )
})

it('the largest record fits into a label of containerd', () => {
  const atMs = 2 ** 46
  const copy = {
    ...name,
    repository: 'a'.repeat(500),
    path: Array(5).fill(name.digest),
    tags: Array(maxKeptTags).fill({ tag: 't'.repeat(128), atMs }),
    sinceMs: atMs,
    lastUsedMs: atMs,
    untilMs: atMs,
    isImport: false,
    reason: 'rule',
  }
  assert.ok((keptLabel + JSON.stringify(copy)).length <= 4096)
})

it('every response survives its message, and 0.16.0 reads the limit of copies as a lack of space', () => {
  assert.deepEqual(keepResponses.map(responseMessage).map(parseResponse), keepResponses)
  assert.equal(responseMessage('at-limit').response, 'full')
})

it('a peer gets eight requests at a time, which delay neither a confirmation nor another peer', async () => {
  const { promise, resolve } = Promise.withResolvers<Uint8Array[]>()
  const sent: string[] = []
  const request = requestSender({
    request(peerId) {
      sent.push(peerId)
      return promise
    },
  })
  const [slow, other] = ['slow', 'other'] as [PeerId, PeerId]
  const all = [
    ...Array.from({ length: 20 }, () => request(slow, {})),
    request(other, {}),
    request(slow, {}, 2000),
  ]
  await setImmediate()
  assert.deepEqual(sent.toSorted(), [other, ...Array(9).fill(slow)])
  resolve([])
  await Promise.all(all)
  assert.equal(sent.length, 22)
})
