import assert from 'node:assert/strict'
import { it } from 'node:test'
import {
  both,
  decide,
  digest,
  failed,
  image,
  isUp,
  newer,
  pod,
  running,
  untagged,
} from './namespace-decisions.ts'

/** A running pod with the image as a volume. */
function mounting(namespace: string, pullPolicy = 'Always', metadata = {}) {
  const spec = {
    containers: [{ name: 'app', image: 'web' }],
    volumes: [{ image: { reference: image, pullPolicy } }],
  }
  const base = pod(namespace, spec, running(namespace).status)
  return { ...base, metadata: { ...base.metadata, ...metadata } }
}
/** A pod that does not name the image. */
function bystander(metadata: object) {
  const base = pod('other', { containers: [{ name: 'app', image: 'web' }] })
  return { ...base, metadata: { ...base.metadata, ...metadata } }
}
const sandboxes = ['shop', 'other'].map((namespace) => ({ namespace, uid: `uid-${namespace}` }))
const unchanged = bystander({ generation: 1 })
const imitation = bystander({
  generation: 1,
  uid: 'new',
  annotations: { 'kubernetes.io/config.mirror': 'uid-other' },
})
const [isServed, isRefused] = [{ state: 'served', digest, namespaces: ['shop'] }, { state: 'no-pod' }]

for (const [title, pods, situation, expected] of [
  ['is served to its running pod', [mounting('shop'), unchanged], {}, isServed],
  [
    'is served after a declaration',
    [mounting('shop'), unchanged],
    { isDown: false, isDeclared: true },
    isServed,
  ],
  ['needs an outage', [mounting('shop'), unchanged], { isDown: false }, { state: 'unproven' }],
  ['needs a record', [mounting('bank')], { sandboxes: [] }, isRefused],
  ['needs the policy Always', [mounting('shop', 'IfNotPresent'), unchanged], {}, isRefused],
  [
    'is not pulled by a deleted pod',
    [mounting('shop', 'Always', { deletionTimestamp: 'now' }), unchanged],
    {},
    isRefused,
  ],
  [
    'is refused beside a pod that has changed',
    [mounting('shop'), bystander({ generation: 2 })],
    {},
    isRefused,
  ],
  ['is refused beside a pod whose changes are unknown', [mounting('shop'), bystander({})], {}, isRefused],
  ['is refused beside a force-deleted pod', [mounting('shop')], {}, isRefused],
  [
    'is refused beside a pod that claims the UID of a force-deleted one',
    [mounting('shop'), imitation],
    {},
    isRefused,
  ],
  [
    'is refused if containerd lists no sandboxes',
    [mounting('shop'), unchanged],
    { sandboxes: undefined },
    isRefused,
  ],
  [
    'is refused beside a namespace that has run only another build',
    [mounting('shop'), mounting('bank'), unchanged],
    { ran: { shop: [digest], bank: [untagged] } },
    isRefused,
  ],
  [
    'does not lower the build of a waiting pod',
    [mounting('shop'), pod('bank')],
    { ran: both },
    { digest: newer },
  ],
  [
    'does not block the proof of a waiting pod',
    [mounting('shop'), failed('bank', 500)],
    isUp,
    { proof: 'reported' },
  ],
] as const)
  it(`the repeated pull of an image volume ${title}`, async () =>
    assert.partialDeepStrictEqual(await decide(pods, { sandboxes, ...situation }), expected))
