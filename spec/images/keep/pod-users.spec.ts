import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type PodFacts, userIdOf } from '../../../lib/base/core/pods.ts'
import { PodUsers } from '../../../lib/images/keep/pod-users.ts'
import { recordingLog } from '../../support/fake-cluster.ts'

const timing = { clock: { wallMs: () => 1, monotonicMs: () => 0 }, stepMs: () => 1000 }

const podOf = (namespace: string, name = 'r.test/app'): PodFacts => ({
  name: 'pod',
  pullErrors: [],
  namespace,
  uid: namespace,
  pullSecrets: [],
  isFinished: false,
  images: [{ name, isAwaited: false }],
})
const useBy = (namespace: string | undefined, image = 'build') => ({
  namespace: 'k8s.io',
  image,
  sinceMs: 1,
  lastUsedMs: 1,
  pod: namespace === undefined ? undefined : { namespace, name: 'app', uid: namespace },
})

it('attributes each use of one image to its own pod, and none to a container outside a pod', async () => {
  const pods = [podOf('shop'), podOf('bank')]
  const users = new PodUsers(async () => pods, recordingLog(), timing)
  const { uses, isComplete } = await users.identify(
    [undefined, 'gone', 'shop', 'bank'].map((one) => useBy(one)),
  )
  assert.deepEqual(
    uses.map(({ user }) => user?.id),
    [undefined, undefined, ...pods.map(userIdOf)],
  )
  assert.equal(isComplete, true)
})

it("does not attribute a running build to the repository of a pod's patched image", async () => {
  let pod = podOf('shop')
  const users = new PodUsers(async () => [pod], recordingLog(), timing)
  const repositoriesOf = async (image: string) =>
    (await users.identify([useBy('shop', image)])).uses[0]?.user?.repositories
  await repositoriesOf('build')
  pod = podOf('shop', 'r.test/patched')
  assert.deepEqual(await repositoriesOf('build'), ['r.test/app'])
  for (const restarted of ['next', 'build'])
    assert.deepEqual(await repositoriesOf(restarted), ['r.test/patched'])
})

describe("the time of a user's record", () => {
  function startUsers(readNamespace: () => Promise<{ createdMs: number }>) {
    const state = { wallMs: 5500, requests: 0, pods: [podOf('shop')] }
    const listPods = async () => {
      state.requests += 1
      return state.pods
    }
    const clock = { wallMs: () => state.wallMs, monotonicMs: () => 0 }
    const users = new PodUsers(listPods, recordingLog(), { clock, stepMs: () => 1000, readNamespace })
    async function timeAt(wallMs: number, fields = {}) {
      state.wallMs = wallMs
      const { uses, isComplete } = await users.identify([{ ...useBy('shop'), lastUsedMs: wallMs, ...fields }])
      assert.ok(isComplete)
      return uses[0]?.userMs
    }
    return { state, timeAt }
  }

  it('is exact if the namespace cannot be read', async () => {
    const { timeAt } = startUsers(() => Promise.reject(new Error('forbidden')))
    assert.equal(await timeAt(5500), 5500)
  })

  it("is not before the namespace's creation, although the node's clock is behind", async () => {
    const { timeAt } = startUsers(async () => ({ createdMs: 7000 }))
    assert.equal(await timeAt(5500), 7000)
  })

  it('costs one request in each step, and none once the pod is gone', async () => {
    const { state, timeAt } = startUsers(async () => ({ createdMs: 0 }))
    const times = [await timeAt(5500), await timeAt(6499), await timeAt(6500)]
    state.pods = []
    times.push(await timeAt(8000), await timeAt(20_000))
    assert.deepEqual([times, state.requests], [[5000, 5000, 6000, 6000, 6000], 3])
  })

  it('is that of its container if the pod has ended, which needs no further request', async () => {
    const { state, timeAt } = startUsers(async () => ({ createdMs: 0 }))
    const ended = { isEnded: true, lastUsedMs: 2500 }
    assert.deepEqual([await timeAt(5500, ended), await timeAt(9000, ended), state.requests], [2000, 2000, 1])
  })
})
