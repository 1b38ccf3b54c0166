import assert from 'node:assert/strict'
import { it } from 'node:test'
import {
  haveAllFailed,
  mayHidePull,
  pullingPods,
  refreshingPods,
} from '../../../../lib/mirror/access/rules/pulling-pods.ts'

const name = { registry: 'docker.io', repository: 'library/app', reference: 'latest' }
const digest = `sha256:${'a'.repeat(64)}`
const pod = (awaited: string, ...running: string[]) => ({
  namespace: 'shop',
  name: 'pod',
  uid: 'uid',
  pullErrors: [],
  pullSecrets: [],
  isFinished: false,
  images: [awaited, ...running].map((name) => ({ name, isAwaited: name === awaited })),
})

it('counts every unfinished pod that may name the image', () => {
  const naming = [pod('app'), pod('other', 'app:latest'), pod('app@sha512:0')]
  const others = ['r.test/library/app', 'team/app', 'app:2', `app:latest@${digest}`, 'other@sha512:0'].map(
    (image) => pod(image),
  )
  assert.deepEqual(pullingPods([...naming, ...others, { ...pod('app'), isFinished: true }], name), {
    naming,
    waiting: [naming[0], naming[2]],
  })
})

it('does not count a pod as waiting if it waits for another image', () => {
  assert.deepEqual(pullingPods([pod('other', 'app')], name).waiting, [])
})

it('matches a pinned tag by its digest', () => {
  const pinned = pod(`app:1@${digest}`)
  assert.deepEqual(pullingPods([pinned, pod('app:1')], { ...name, reference: digest }).naming, [pinned])
})

it('does not count a pod as refreshing if it refreshes another image', () => {
  const images = [
    { name: 'app', isAwaited: false },
    { name: 'other', isAwaited: false, isRefreshed: true as const },
  ]
  assert.deepEqual(refreshingPods([{ ...pod('app'), images }], name), [])
})

it("does not take an unchanged pod as proof that another pod's sandbox hides no pull", () => {
  const unchanged = { ...pod('other'), namespace: 'bank', isUnchanged: true as const }
  const hides = (uid: string) => mayHidePull([{ namespace: 'bank', uid }], [unchanged], [pod('app')])
  assert.deepEqual([hides('uid'), hides('deleted')], [false, true])
})

it('sees no retry without a waiting pod', () => assert.equal(haveAllFailed([], name), false))
