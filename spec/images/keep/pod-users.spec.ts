import assert from 'node:assert/strict'
import { it } from 'node:test'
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
