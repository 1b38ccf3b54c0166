import assert from 'node:assert/strict'
import { it } from 'node:test'
import { keptCopyOf, keptLabels, latestUsers, maxKeptUsers } from '../../../lib/base/core/kept-image.ts'
import { userIdOf } from '../../../lib/base/core/pods.ts'
import { PodUsers } from '../../../lib/images/keep/pod-users.ts'
import { recordingLog } from '../../support/fake-cluster.ts'
import { digest, held, idOf, listing, pod } from './namespace-decisions.ts'

const timing = { clock: { wallMs: () => 1, monotonicMs: () => 0 }, stepMs: () => 1000 }

it('identifies a pod once the API server responds, but no other pod of the same name', async () => {
  let pods: object[] | undefined
  const users = new PodUsers(
    listing(() => pods),
    recordingLog(),
    timing,
  )
  const uses = ['uid-shop', 'deleted'].map((uid) => ({
    namespace: 'k8s.io',
    image: digest,
    sinceMs: 1,
    lastUsedMs: 1,
    pod: { namespace: 'shop', name: 'api', uid },
  }))
  assert.equal((await users.identify(uses)).isComplete, false)
  for (pods of [[pod('shop')], undefined]) {
    const found = await users.identify(uses)
    assert.deepEqual(
      [found.isComplete, ...found.uses.map(({ user }) => user)],
      [true, { id: idOf('shop'), repositories: ['docker.io/shop/api'] }, undefined],
    )
  }
})

it("stores the most recent users within containerd's limit for a label", () => {
  const all = Array.from({ length: 500 }, (_, index) => ({
    id: idOf(`${index}`),
    lastUsedMs: 2 ** 46 - index,
  }))
  const { reference: _, ...build } = held
  const copy = {
    ...build,
    path: [],
    tags: [],
    sinceMs: 1,
    lastUsedMs: 1,
    untilMs: 1,
    isImport: false,
    reason: 'use',
    ...latestUsers(all.toReversed()),
  } as const
  assert.deepEqual(keptCopyOf(keptLabels(copy))?.users, all.slice(0, maxKeptUsers))
  for (const label of Object.entries(keptLabels(copy))) assert.ok(label.join('').length <= 4096)
})

it('a user is one namespace with one set of pull secrets', () => {
  const userOf = (namespace: string, ...pullSecrets: string[]) => userIdOf({ namespace, pullSecrets })
  const ids = [
    userOf('shop'),
    userOf('shop', 'a'),
    userOf('shop', 'b'),
    userOf('shop', 'ab'),
    userOf('shop', 'a', 'b'),
    userOf('shop', 'a', 'c'),
    userOf('shopa', 'b'),
    userOf('bank', 'a'),
  ]
  assert.equal(new Set(ids).size, ids.length)
  assert.equal(userOf('shop', 'b', 'a', 'b'), userOf('shop', 'a', 'b'))
})

it("pods of one name that run one image keep their own namespaces' identities", async () => {
  const namespaces = ['shop', 'bank']
  const users = new PodUsers(
    listing(() => namespaces.map((namespace) => pod(namespace))),
    recordingLog(),
    timing,
  )
  const { uses } = await users.identify(
    namespaces.map((namespace) => ({
      namespace: 'k8s.io',
      image: digest,
      sinceMs: 1,
      lastUsedMs: 1,
      pod: { namespace, name: 'api', uid: `uid-${namespace}` },
    })),
  )
  assert.equal(new Set(uses.flatMap(({ user }) => user?.id ?? [])).size, 2)
})
