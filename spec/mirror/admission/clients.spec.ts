import assert from 'node:assert/strict'
import { it } from 'node:test'
import { clientsOf, pullersAmong, usersAmong } from '../../../lib/mirror/admission/clients.ts'
import { held } from '../access/namespace-decisions.ts'

const pod = (namespace: string, image: object) => ({
  namespace,
  name: 'api',
  pullSecrets: [],
  images: [{ name: 'shop/api', ...image }],
})
const [waiter, refresher] = [pod('shop', { isAwaited: true }), pod('bank', { isRefreshed: true })]
const none = async () => []
const pullersOf = (...pods: object[]) => pullersAmong(pods as never, held, none, none)

it('a pod that repeats its pull counts as waiting only if no other pod waits', async () => {
  assert.partialDeepStrictEqual(clientsOf(await pullersOf(refresher), held), {
    waiting: ['bank/api'],
    isRefresh: true,
  })
  const both = await pullersOf(waiter, refresher)
  assert.partialDeepStrictEqual(clientsOf(both, held), { waiting: ['shop/api'], isRefresh: false })
  assert.deepEqual(
    usersAmong(both).map(({ pod, waiter }) => [pod, waiter]),
    [
      ['shop/api', 'shop/api'],
      ['bank/api', undefined],
    ],
  )
})

it("a finished pod's sandbox stops a repeated pull unless that pod is known to be unchanged", async () => {
  const sandboxes = async () => [{ namespace: 'ci', uid: 'job' }]
  const isRefresh = async (...finished: object[]) =>
    (await pullersAmong([refresher] as never, held, sandboxes, async () => finished as never)).isRefresh
  assert.deepEqual(
    [await isRefresh({ uid: 'job', isUnchanged: true }), await isRefresh({ uid: 'job' }), await isRefresh()],
    [true, undefined, undefined],
  )
})

it('finished pods are listed only for a sandbox that no other pod explains', async () => {
  const sandboxes = async () => [{ namespace: 'bank', uid: 'own' }]
  assert.ok((await pullersAmong([refresher] as never, held, sandboxes, () => assert.fail())).isRefresh)
  assert.ok(
    await pullersAmong(
      [waiter] as never,
      held,
      () => assert.fail(),
      () => assert.fail(),
    ),
  )
})
