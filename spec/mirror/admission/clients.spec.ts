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
const pullersOf = (...pods: object[]) => pullersAmong(pods as never, held, async () => [])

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
