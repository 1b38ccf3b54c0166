import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { type AdmissionLab, guest, outage, startAdmissionLab } from './admission-lab.ts'
import { secrets } from './login-registry.ts'
import { skipPrefetch } from './prefetch-lab.ts'
import { shop } from './private-guards-lab.ts'
import { sees } from './private-nodes.ts'

const failed = 'failed'

describe('a held private image beside a containerd without Starling', { skip: skipPrefetch }, () => {
  const undo = new AsyncDisposableStack()
  let world: AdmissionLab
  before(async () => {
    world = await startAdmissionLab(undo)
  })
  after(() => undo.disposeAsync())

  describe("if the registry resolves its tag, and the manifest's download", () => {
    /** The results of a pod on the second node, which may retry once, and of a pull without Starling. */
    const outcomesOf = (name: string) =>
      Promise.all([world.withRetry(world.second, name, shop), world.withoutStarling(name)])

    for (const gatewayStatus of [429, 503])
      it(`gets ${gatewayStatus} for every client, it starts, but only with valid credentials`, async () => {
        const { name, config, set } = await world.runInShop(`download/fails-${gatewayStatus}`)
        set({ gatewayStatus })
        assert.deepEqual(await outcomesOf(name), [config.digest, failed])
        const stranger = { namespace: 'other', secrets: { pull: secrets.foreign } }
        const leaks = await Promise.all([
          world.withRetry(world.second, name, stranger),
          world.withRetry(world.first, name, guest),
          world.pullOn(world.host, name, secrets.foreign),
        ])
        assert.deepEqual(leaks, [failed, failed, failed])
      })

    for (const status of [412, 401, 403])
      it(`gets ${status}, its retry fails too`, async () => {
        const { name, set } = await world.runInShop(`download/refused-${status}`)
        for (const rules of [{ quota: status, hasQuotaForAll: true }, { gatewayStatus: status }]) {
          set(rules)
          assert.deepEqual(await outcomesOf(name), [failed, failed], JSON.stringify(rules))
        }
      })

    it('hangs, it starts after a timeout', async (t) => {
      const { name, config, set } = await world.runInShop('download/hangs')
      const response = Promise.withResolvers<void>()
      t.after(() => response.resolve())
      set({ hangs: { method: 'GET', until: response.promise } })
      assert.equal(await world.withRetry(world.second, name, shop), config.digest)
    })
  })

  describe('in an outage', () => {
    const outcomesOf = async (name: string) => [
      await world.firstAttempt(world.second, name, shop),
      await world.firstAttempt(world.first, name, shop),
      await world.withoutStarling(name),
    ]

    it('starts on a node that has pulled a newer build without running it', async () => {
      const { first, second } = world
      const old = await world.runInShop('unused/app')
      const next = await world.pushBuild(old.repository, '1')
      assert.equal(await world.pullOn(second, old.name, secrets.valid), next.config.digest)
      await sees(first, next.root.digest, second)
      old.set(outage)
      assert.deepEqual(await outcomesOf(old.name), [old.config.digest, old.config.digest, failed])
    })
  })
})
