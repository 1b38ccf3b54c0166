// The proofs and the standing of a private build. The specs in mirror/access have the records of namespaces, with real lists of pods.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { admit } from '../../../lib/mirror/admission/admit.ts'
import { assume } from '../../../lib/mirror/admission/questions.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

const build = { digest: fakeDigest('app'), taggedMs: 1, isPrivate: true, isWithdrawn: false }
const standing = (reason: string, more = {}) => ({
  standing: { access: { isOpen: reason === 'public', reason }, ...more },
})

/** By default, a pod that has run the build waits at the second entry, and the registry is down. */
function decisionOn(known: object) {
  const values = {
    isOpen: false,
    entry: 'second',
    listsPods: true,
    awaitsCredentials: true,
    anyBuild: build.digest,
    clusterBuild: build.digest,
    ownBuilds: [],
    clients: { waiting: ['shop/api'], namespaces: ['shop'] },
    users: [{ pod: 'shop/api', waiter: 'shop/api', ran: [build], wanted: [build], newest: build }],
    isDown: true,
    hasTriedAll: true,
    ...standing('private'),
    ...known,
  }
  const factOf = (value: unknown) => (typeof value === 'function' ? value : () => value)
  const facts = new Proxy(values, { get: (_, name) => factOf(values[name as never]) })
  return assume(admit(values as never as Parameters<typeof admit>[0]), facts as never)
}

/** Returns the proof or the state. */
function decide(known: object) {
  const decision = decisionOn(known)
  return decision.state === 'served' ? decision.proof : decision.state
}

const up = { isDown: false }
const neverResponded = { hasNeverResponded: true, failsForContainerd: true }
const hasNextSecret = {
  clients: { waiting: ['shop/api'], haveSeveralSecrets: true },
  respondsToContainerd: true,
  hasTriedAll: false,
}
const wasPublic = { ...up, ...standing('private', { withdrawal: 'refused' }) }

for (const audience of ['namespaces', 'all'])
  describe(`with the audience ${audience}`, () => {
    const isForAll = audience === 'all'
    for (const [known, expected] of [
      [{}, 'confirmed'],
      [up, 'unproven'],
      [hasNextSecret, 'untried'],
      [{ ...hasNextSecret, hasTriedAll: true }, 'confirmed'],
      [{ ...hasNextSecret, respondsToContainerd: false }, 'confirmed'],
      [{ ...hasNextSecret, awaitsCredentials: false }, 'confirmed'],
      [{ respondsToContainerd: true, hasTriedAll: false }, 'confirmed'],
      [{ anyBuild: undefined }, 'no-pod'],
      [{ entry: undefined }, 'no-pod'],
      [{ entry: undefined, hasNoEndpoint: true, ...up }, 'no-endpoint'],
      [{ entry: 'first' }, 'unproven'],
      [{ entry: 'first', silence: 'silent' }, 'confirmed'],
      [{ entry: 'first', silence: 'page' }, 'page'],
      [{ ...up, silence: 'page' }, 'unproven'],
      [{ ...up, isDeclared: true }, 'declared'],
      [{ ...up, isDeclared: true, entry: 'first' }, 'unproven'],
      [{ ...up, podsWithoutServerError: [] }, 'reported'],
      [{ ...up, podsWithoutServerError: ['bank/api'] }, 'not-failing'],
      [
        { ...up, podsWithoutServerError: ['bank/api'], isDeclared: true, ...standing('blocked') },
        isForAll ? 'no-pod' : 'unproven',
      ],
      [{ ...up, podsWithoutServerError: [], clients: { waiting: [] }, users: [] }, 'no-pod'],
      [{ ...up, areLimited: true }, 'limited'],
      [{ ...up, areLimited: true, hasTriedAll: false }, 'untried'],
      [{ ...up, areLimited: true, hasTriedAll: false, awaitsCredentials: false }, 'limited'],
      [wasPublic, isForAll ? 'unproven' : 'refused'],
      [standing('blocked'), 'unproven'],
      [standing('import-not-shared'), isForAll ? 'unproven' : 'confirmed'],
      [standing('hosts-unknown', { hosts: 'unknown' }), 'unproven'],
      [standing('public', { hosts: 'unknown' }), 'confirmed'],
      [{ ...standing('hosts-unknown', { hosts: 'unknown' }), isDeclared: true }, 'declared'],
      [{ ...hasNextSecret, clients: { waiting: [], haveSeveralSecrets: true } }, 'confirmed'],
      [{ hasNeverResponded: true }, 'unproven'],
      [neverResponded, 'confirmed'],
      [{ ...neverResponded, listsPods: false }, isForAll ? 'unproven' : 'no-pod'],
      [{ listsPods: false }, isForAll ? 'confirmed' : 'no-pod'],
      [{ ...up, areLimited: true, clients: { waiting: [] }, users: [] }, 'no-pod'],
    ] as const)
      it(`the result is ${expected} with ${JSON.stringify(known)}`, () =>
        assert.equal(decide({ audience, ...known }), expected))
  })

it('no pod gets a private build without public.duringOutage', () =>
  assert.equal(decide({ audience: 'none' }), 'no-pod'))

it('a waiting pod without a record learns that, and whether the registry counts as air-gapped', () => {
  const users = [{ pod: 'bank/api', waiter: 'bank/api', ran: [], wanted: [] }]
  const lacking = { state: 'no-pod', lacks: 'record' }
  for (const [known, expected] of [
    [{}, lacking],
    [{ hasNoEndpoint: true }, { ...lacking, isAirGapped: true }],
    [{ hasNeverResponded: true }, { ...lacking, isAirGapped: true }],
    [{ clients: { waiting: [] } }, { state: 'no-pod' }],
  ] as const)
    assert.deepEqual(decisionOn({ audience: 'namespaces', users, ...known }), expected)
})

it("a formerly public build of an earlier tenant is no proof for the namespace's own private one", () => {
  const formerlyPublic = { ...build, digest: fakeDigest('public'), taggedMs: 2 }
  const known = {
    audience: 'namespaces',
    isDown: false,
    users(isVerified: boolean) {
      const newest = isVerified ? build : formerlyPublic
      return [{ pod: 'shop/api', waiter: 'shop/api', ran: [newest], wanted: [newest], newest }]
    },
    standing: (digest: string) =>
      standing('private', digest === formerlyPublic.digest ? { withdrawal: 'refused' } : {}).standing,
  }
  assert.equal(decide(known), 'unproven')
})

it("a node's tag does not go back, and the decision names the pod that has run only the older build", () => {
  const ownBuilds = [{ ...build, digest: fakeDigest('newer'), taggedMs: 2 }]
  const clients = { waiting: ['bank/api', 'shop/api'] }
  assert.deepEqual(decisionOn({ audience: 'namespaces', ownBuilds, clients }), {
    state: 'older-build',
    pod: 'shop/api',
  })
})

it("any pod gets the cluster's build only with the audience all, and the decision then names no namespace", () => {
  const clusterBuild = fakeDigest('newer')
  const served = { state: 'served', proof: 'confirmed' }
  assert.deepEqual(
    ['all', 'namespaces'].map((audience) => decisionOn({ audience, clusterBuild })),
    [
      { ...served, digest: clusterBuild, namespaces: [] },
      { ...served, digest: build.digest, namespaces: ['shop'] },
    ],
  )
  assert.equal(decide({ audience: 'all', users: [] }), 'confirmed')
})

it('a namespace gets nothing through the record of an earlier one with its name', () => {
  const pod = { pod: 'shop/api', waiter: 'shop/api' }
  const users = (isVerified: boolean) => [
    isVerified ? { ...pod, ran: [], wanted: [] } : { ...pod, ran: [build], wanted: [build], newest: build },
  ]
  assert.deepEqual(decisionOn({ audience: 'namespaces', users }), { state: 'no-pod', lacks: 'record' })
})

it('a declaration applies at the first entry once the pull has failed for every waiting pod', () => {
  const clients = { waiting: ['shop/api'], haveAllFailed: true }
  assert.equal(
    decide({ audience: 'namespaces', ...up, isDeclared: true, entry: 'first', clients }),
    'declared',
  )
})

it('no user is identified while the kubelet has further credentials to try', () => {
  const users = (isVerified: boolean) => {
    assert.equal(isVerified, false)
    return [{ pod: 'shop/api', waiter: 'shop/api', ran: [build], wanted: [build], newest: build }]
  }
  assert.equal(decide({ audience: 'namespaces', ...hasNextSecret, users }), 'untried')
})

it('a pod that names no secret gets no test for credentials', () => {
  const hasCredentials = () => assert.fail('containerd was challenged')
  assert.equal(decide({ audience: 'namespaces', hasCredentials }), 'confirmed')
})

describe('an attempt without credentials, whose pod names a secret,', () => {
  const clients = { waiting: ['shop/api'], secret: 'shop/pull' }
  for (const [known, expected] of [
    [{}, 'no-credentials'],
    [{ hasCredentials: true }, 'confirmed'],
    [{ hasNodeCredentials: true }, 'confirmed'],
    [{ isDeclared: true }, 'declared'],
    [{ audience: 'all' }, 'confirmed'],
    [standing('public'), 'confirmed'],
    [standing('private', { withdrawal: 'refused' }), 'confirmed'],
  ] as const)
    it(`is ${expected} with ${JSON.stringify(known)}`, () =>
      assert.equal(decide({ audience: 'namespaces', clients, ...known }), expected))
})

describe("the build for a node's users", () => {
  const other = (name: string, more: object) => ({ ...build, digest: fakeDigest(name), ...more })
  const older = other('older', { taggedMs: 0 })
  const shop = { pod: 'shop/api', waiter: 'shop/api', ran: [build], wanted: [build], newest: build }
  const bank = (ran: object[], more = {}) => ({ pod: 'bank/api', ran, wanted: [], ...more })
  const waitsForOlder = bank([older], { waiter: 'bank/api', wanted: [older] })
  const wasPublic = { ...build, isPrivate: false }
  const refresh = { clients: { waiting: ['shop/api'], isRefresh: true } }
  for (const [situation, known, expected] of [
    ['another has run nothing', { users: [shop, bank([])] }, 'no-record'],
    ['another has run a private build', { users: [shop, bank([older])] }, 'confirmed'],
    [
      'another has run a public build',
      { users: [shop, bank([other('a', { isPrivate: false })])] },
      'no-record',
    ],
    [
      'another has run a withdrawn build',
      { users: [shop, bank([other('a', { isWithdrawn: true })])] },
      'no-record',
    ],
    ['another has run the same public build', { users: [shop, bank([wasPublic])] }, 'confirmed'],
    ['another waits for an older build', { users: [shop, waitsForOlder] }, 'other-build'],
    [
      'another waits for this build too',
      { users: [shop, { ...waitsForOlder, wanted: [older, build] }] },
      'confirmed',
    ],
    ['a third user does not wait', { users: [bank([build]), shop, waitsForOlder] }, 'other-build'],
    ['that build is public', { users: [{ ...shop, newest: wasPublic }, waitsForOlder] }, 'confirmed'],
    ['a refresh concerns a user that has not run it', { ...refresh, users: [shop, bank([older])] }, 'no-pod'],
    ['a refresh concerns only users that have run it', refresh, 'confirmed'],
    ['the node has an older build', { ownBuilds: [older] }, 'confirmed'],
  ] as const)
    it(`is ${expected} if ${situation}`, () =>
      assert.equal(decide({ audience: 'namespaces', ...known }), expected))

  it('is missing, and not the record, if no node serves what the user has run', () =>
    assert.deepEqual(decisionOn({ audience: 'namespaces', users: [{ ...shop, newest: undefined }] }), {
      state: 'no-pod',
      lacks: 'build',
    }))
})
