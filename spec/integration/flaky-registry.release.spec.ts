// The reasons for each copy of the registry in hosts.toml, and their cost. A design with fewer copies must pass these cases.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { type AdmissionLab, backOff, guest, startAdmissionLab } from './admission-lab.ts'
import { type RepositoryRules, secrets } from './login-registry.ts'
import { skipPrefetch } from './prefetch-lab.ts'
import { shop } from './private-guards-lab.ts'

describe('a flaky registry, beside a containerd without Starling', { skip: skipPrefetch }, () => {
  const undo = new AsyncDisposableStack()
  let world: AdmissionLab
  before(async () => {
    world = await startAdmissionLab(undo)
  })
  after(() => undo.disposeAsync())

  type Image = Awaited<ReturnType<AdmissionLab['push']>>

  /** Runs the control's pull and then the pod's, each against the same faults. */
  async function assertSameBuild(
    image: Image,
    rules: Partial<RepositoryRules>,
    current: string,
    attempt: () => Promise<string>,
  ): Promise<void> {
    image.set(structuredClone(rules))
    assert.equal(await world.withoutStarling(image.name), current, 'without Starling')
    image.set(structuredClone(rules))
    assert.equal(await attempt(), current)
  }

  it('one 503 selects no old public build, although the registry fails for Starling', async () => {
    const old = await world.holdPublic('once/web')
    const { config } = await world.pushBuild(old.repository, '1')
    await assertSameBuild(old, { faults: [503], ownFailures: Infinity }, config.digest, () =>
      world.firstAttempt(world.second, old.name, guest),
    )
  })

  it('one 503 after the login selects no old private build for the retry of a failed pull', async () => {
    const old = await world.runInShop('once/app')
    const { config } = await world.pushBuild(old.repository, '1')
    using pod = world.schedule(world.second, old.name, shop)
    old.set({ faults: Array(20).fill(503) })
    assert.equal(await pod.attempt(), 'failed')
    assert.match(pod.status(), /503/)
    await backOff()
    await assertSameBuild(old, { faults: [503] }, config.digest, pod.attempt)
  })

  it('one 503 for each client selects no old public build', async () => {
    const old = await world.holdPublic('each/web')
    const { config } = await world.pushBuild(old.repository, '1')
    await assertSameBuild(old, { faults: [503], ownFailures: 1 }, config.digest, () =>
      world.firstAttempt(world.second, old.name, guest),
    )
  })

  it('a 503 and a 504 in a row fail no pull of a new image', async () => {
    const image = await world.push('twice/app')
    await assertSameBuild(image, { faults: [503, 504] }, image.config.digest, () =>
      world.firstAttempt(world.second, image.name, shop),
    )
  })

  for (const [title, rules, first] of [
    ['refused', { scheme: 'Basic', wrongPasswordMs: 5_000 }, secrets.expired],
    ['limited', { limits: 'foreign', latencyMs: 900 }, secrets.foreign],
  ] as const)
    it(`a ${title} first secret costs at most three times the requests`, async (t) => {
      const costs = []
      for (const node of [world.control, world.second]) {
        const image = await world.push(`${title}/${node.starling.name}`)
        image.set(rules)
        const [sent, startedMs] = [world.upstream.requests.length, performance.now()]
        assert.equal(await world.pullOn(node, image.name, first), 'failed')
        costs.push(world.upstream.requests.length - sent)
        assert.equal(await world.pullOn(node, image.name, secrets.valid), image.config.digest)
        t.diagnostic(
          `${costs.at(-1)} requests; ${Math.round(performance.now() - startedMs)} ms with the next secret`,
        )
      }
      const [without = 0, own = Infinity] = costs
      assert.ok(own <= 3 * without, `${own} requests instead of ${without}`)
    })
})
