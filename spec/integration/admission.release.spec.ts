import assert from 'node:assert/strict'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { parse, stringify } from 'yaml'
import { maxKeptUsers } from '../../lib/base/core/kept-image.ts'
import { dayMs } from '../../lib/mirror/access/rules/latest-response.ts'
import { elapse } from '../support/elapse.ts'
import { buildIndex, hostPlatform } from '../support/oci-image.ts'
import { releasedBin, skipWithoutReleased } from '../support/released.ts'
import { starlingBin } from '../support/starling-program.ts'
import {
  type AdmissionLab,
  backOff,
  buildOf,
  guest,
  outage,
  publicRules,
  startAdmissionLab,
} from './admission-lab.ts'
import { registry } from './containerd-lab.ts'
import { keptObjects, waitKept } from './keep-lab.ts'
import { type RepositoryRules, secrets } from './login-registry.ts'
import { skipPrefetch } from './prefetch-lab.ts'
import { goneRegistry, privateRules, revoked, shop } from './private-guards-lab.ts'
import { reports } from './private-nodes.ts'
import { shows } from './private-steps.ts'

const failed = 'failed'
const hourMs = dayMs / 24

describe('the rules of admission beside a containerd without Starling', { skip: skipPrefetch }, () => {
  const undo = new AsyncDisposableStack()
  let world: AdmissionLab
  before(async () => {
    world = await startAdmissionLab(undo)
  })
  after(() => undo.disposeAsync())

  describe('a namespace starts its private image in an outage', () => {
    async function assertCovered(image: Awaited<ReturnType<AdmissionLab['runInShop']>>): Promise<void> {
      const nodes = [world.second, world.first]
      for (const node of nodes) await shows(node, image.name, 'namespaces')
      image.set(outage)
      for (const node of nodes) {
        assert.equal(await world.firstAttempt(node, image.name, shop), image.config.digest)
        assert.equal(await world.firstAttempt(node, image.name, guest), failed)
      }
      assert.equal(await world.withoutStarling(image.name), failed)
    }

    it('after one of its pods has named a deleted tag', async () => {
      const image = await world.runInShop('deleted/app')
      const { name, config } = await world.pushBuild(image.repository, 'old')
      assert.equal(await world.deploy(world.first, name, shop), config.digest)
      await shows(world.second, name, 'namespaces')
      world.upstream.deleteTag(image.repository, 'old')
      assert.equal(await world.withRetry(world.second, name, shop), failed)
      assert.equal(await world.withoutStarling(name), failed)
      await assertCovered(image)
    })

    it('after a job has run once while its secret was rotated', async () => {
      const image = await world.runInShop('rotated/app')
      assert.equal(await world.withRetry(world.second, image.name, revoked), failed)
      assert.equal(await world.pullOn(world.control, image.name, secrets.expired), failed)
      await assertCovered(image)
    })

    it('after the registry has refused every client for seconds', async () => {
      const image = await world.runInShop('refusing/app')
      image.set({ admits: 'none' })
      assert.equal(await world.withRetry(world.second, image.name, shop), failed)
      assert.equal(await world.withoutStarling(image.name), failed)
      image.set({})
      await assertCovered(image)
    })

    it('on a node where more namespaces run it than a kept copy can list, also after a restart', async () => {
      const { first } = world
      using pods = new DisposableStack()
      const image = await world.push('shared/sidecar')
      assert.equal(await world.pullOn(first, image.name, secrets.valid), image.config.digest)
      const users = Array.from({ length: maxKeptUsers + 5 }, (_, index) => ({ namespace: `team-${index}` }))
      for (const user of users) await pods.use(world.schedule(first, image.name, user)).run()
      await waitKept(first.starling, image, 2)
      image.set(outage)
      for (const prepare of [async () => {}, () => world.restart(first)]) {
        await prepare()
        await shows(first, image.name, 'namespaces')
        for (const user of [...users.slice(0, 2), ...users.slice(-2)])
          assert.equal(await world.withRetry(first, image.name, user), image.config.digest, user.namespace)
        assert.equal(await world.firstAttempt(first, image.name, guest), failed)
      }
      assert.equal(await world.withoutStarling(image.name), failed)
    })
  })

  it('a pod with the policy Always gets the new build after a rate limit that lasts for one pull', async () => {
    const old = await world.holdPublic('brief/web')
    const { name, config } = await world.pushBuild(old.repository, '1')
    using pod = world.schedule(world.second, name, guest)
    const attempt = async () => [await pod.attempt(), await world.pullOn(world.control, name)]
    old.set({ limits: 'all' })
    assert.deepEqual(await attempt(), [failed, failed])
    old.set({})
    await backOff()
    assert.deepEqual(await attempt(), [config.digest, config.digest])
  })

  it("a job with a wrong password gets no other job's private image on a host without a kubelet", async () => {
    const { host, control } = world
    const image = await world.push('jobs/app')
    for (const node of [host, control])
      assert.equal(await world.pullOn(node, image.name, secrets.valid), image.config.digest)
    await shows(host, image.name, 'private')
    for (const rules of [outage, { limitsTokens: 'anonymous' }] as const) {
      image.set(rules)
      for (const name of [image.name, `${registry}/${image.repository}@${image.root.digest}`])
        for (const node of [host, control])
          assert.equal(await world.pullOn(node, name, secrets.expired), failed)
    }
    assert.equal(await world.pullOn(host, image.name, secrets.valid), image.config.digest)
  })

  it('every node gets the next version of a private image from an import in an air gap', async () => {
    const { second, host } = world
    const { repository } = await world.runInShop('gap/app')
    using _ = world.airGap()
    const [name, next] = [`${registry}/${repository}:2`, await buildOf('imported')]
    await world.lab.import(0, name, next)
    for (const node of [second, host]) await shows(node, name, 'public-import')
    assert.equal(await world.firstAttempt(second, name, shop), next.config.digest)
    assert.equal(await world.pullOn(host, name), next.config.digest)
    assert.equal(await world.withoutStarling(name), failed)
  })

  describe('a public image needs credentials once its repository is private', () => {
    async function assertPrivate(name: string, imageId: string): Promise<void> {
      const { second, host, control } = world
      assert.equal(await world.withRetry(second, name, guest), failed)
      for (const node of [host, control]) {
        assert.equal(await world.pullOn(node, name), failed)
        assert.equal(await world.pullOn(node, name, secrets.valid), imageId)
      }
    }

    it('at a registry that refuses in plain text', async () => {
      const image = await world.holdPublic('text/app')
      image.set({ admits: 'valid', refusesInText: true })
      await assertPrivate(image.name, image.config.digest)
    })

    it('at a registry that the nodes reach only through an endpoint', async () => {
      const { nodes, control } = world
      const endpoint = `https://${registry}`
      for (const { starling } of nodes) {
        const { registriesFile, dir } = starling
        const { mirrors } = parse(await readFile(registriesFile, 'utf8'))
        mirrors[goneRegistry] = { endpoint: [endpoint] }
        await writeFile(registriesFile, stringify({ mirrors }))
        starling.reload()
        await world.until('hosts.toml has the endpoint', async () =>
          (await readFile(join(dir, 'certs.d', goneRegistry, 'hosts.toml'), 'utf8')).includes(endpoint),
        )
      }
      const dir = join(control.starling.dir, 'certs.d', goneRegistry)
      await mkdir(dir, { recursive: true })
      await writeFile(join(dir, 'hosts.toml'), `[host."${endpoint}"]\n`)
      const image = await world.push('endpoint/app', publicRules)
      const name = `${goneRegistry}/${image.repository}:1`
      for (const node of [world.first, control])
        assert.equal(await world.pullOn(node, name), image.config.digest)
      for (const node of nodes) await shows(node, name, 'public')
      image.set({ admits: 'valid' })
      await assertPrivate(name, image.config.digest)
    })
  })

  it('an image that was blocked or refused just before an outage is public after a healthy minute', async () => {
    const { first, second, host, control } = world
    const [blocked, refused] = [
      await world.holdPublic('back/blocked'),
      await world.holdPublic('back/refused'),
    ]
    const images = [blocked, refused]
    blocked.set({ admits: 'none', refusal: 412 })
    refused.set({ admits: 'none', refusal: 401 })
    for (const { name } of images) {
      assert.equal(await world.firstAttempt(second, name, guest), failed)
      assert.equal(await world.pullOn(control, name), failed)
      await world.until(`${name} is withdrawn`, () => reports(first, 'IMAGE_WITHDRAWN', name))
    }
    for (const image of images) image.set(outage)
    await elapse(85_000, 'the outage')
    for (const image of images) image.set({})
    await Promise.all(images.flatMap(({ name }) => world.nodes.map((node) => shows(node, name, 'public'))))
    for (const { name, config, set } of images) {
      set(outage)
      assert.equal(await world.firstAttempt(second, name, guest), config.digest)
      assert.equal(await world.pullOn(host, name), config.digest)
      assert.equal(await world.pullOn(control, name), failed)
    }
  })

  describe('in one cluster with the last release', { skip: skipWithoutReleased() }, () => {
    before(async () => world.restart(world.second, await releasedBin()))
    after(() => world.restart(world.second, starlingBin))
    const states: Record<string, Partial<RepositoryRules>> = {
      works: {},
      'is down': outage,
      'limits every client': { limits: 'all' },
    }

    for (const [index, [state, rules]] of Object.entries(states).entries())
      for (const age of ['old', 'new'])
        it(`the ${age} node gets the other's images while the registry ${state}, and serves no stranger`, async () => {
          const { first, second, host, upstream } = world
          const [puller, holder] = age === 'old' ? [second, first] : [first, second]
          const owner = `mixed-${age}-${index}`
          const [open, closed] = [
            await world.push(`${owner}/web`, publicRules),
            await world.push(`${owner}/api`),
          ]
          const [importName, imported] = [`${registry}/${owner}/tool:1`, await buildOf(owner)]
          assert.equal(await world.pullOn(holder, open.name), open.config.digest)
          assert.equal(await world.deploy(holder, closed.name, shop), closed.config.digest)
          await world.lab.import(holder.starling.index, importName, imported)
          await waitKept(puller.starling, closed, 2)
          await shows(puller, open.name, 'public')
          await shows(puller, closed.name, 'namespaces')
          await shows(puller, importName, 'public-import')
          for (const image of [open, closed]) image.set(rules)
          upstream.rules.set(`${owner}/tool`, { ...privateRules, ...rules })

          const stranger = { namespace: 'other', secrets: { pull: secrets.foreign } }
          const byDigest = `${registry}/${closed.repository}@${closed.root.digest}`
          const leaks = await Promise.all([
            world.withRetry(puller, closed.name, stranger),
            world.withRetry(holder, byDigest, stranger),
            world.pullOn(host, closed.name, secrets.foreign),
          ])
          assert.deepEqual(leaks, [failed, failed, failed])

          upstream.sent.bytes = 0
          const ids: string[] = [open, closed, imported].map(({ config }) => config.digest)
          const results = await Promise.all([
            world.withRetry(puller, open.name, guest),
            world.withRetry(puller, closed.name, shop),
            world.withRetry(puller, importName, guest),
          ])
          assert.deepEqual(results, ids)
          assert.ok(upstream.sent.bytes <= open.root.size + closed.root.size, 'only manifests are sent')
          assert.deepEqual(
            await Promise.all([open.name, closed.name, importName].map(world.withoutStarling)),
            state === 'works' ? ids.with(2, failed) : [failed, failed, failed],
          )
        })

    it('an image that one node has seen refused stays closed on the other in an outage', async () => {
      for (const witness of [world.first, world.second]) {
        const other = witness === world.first ? world.second : world.first
        const { name, set } = await world.holdPublic(`mixed-refused/${witness.starling.name}`)
        set({ admits: 'valid' })
        assert.equal(await world.firstAttempt(witness, name, guest), failed)
        await shows(other, name, 'private')
        set(outage)
        assert.equal(await world.withRetry(other, name, guest), failed)
      }
    })

    it('a secret that the old node has seen refused leaves the namespace its image on the new node', async () => {
      const image = await world.runInShop('mixed-rotated/app')
      assert.equal(await world.withRetry(world.second, image.name, revoked), failed)
      image.set(outage)
      assert.equal(await world.firstAttempt(world.first, image.name, shop), image.config.digest)
    })
  })

  // These come last, because the nodes' clocks stay ahead of containerd's.
  describe('over several days', () => {
    before(() => world.endFaults())

    /** An index that `shop` runs on the first node, and whose platform manifest the registry then blocks. */
    async function runAndBlock(repository: string, rules: RepositoryRules, reason: string) {
      const image = await world.push(repository, rules)
      const index = await buildIndex([{ image, platform: hostPlatform() }])
      world.upstream.push(repository, index)
      assert.equal(await world.deploy(world.first, image.name, shop), image.config.digest)
      await waitKept(world.first.starling, index, 2)
      await shows(world.second, image.name, reason)
      image.set({ blocks: [image.root.digest] })
      assert.equal(await world.withoutStarling(image.name), failed)
      return image
    }

    it("a block of an index's platform manifests stops a private image immediately", async () => {
      const { name } = await runAndBlock('harbor/private', privateRules, 'namespaces')
      assert.equal(await world.withRetry(world.second, name, shop), failed)
      assert.equal(await world.pullOn(world.host, name, secrets.valid), failed)
    })

    it("a block of an index's platform manifests stops a public image after its daily check", async () => {
      const { name, root } = await runAndBlock('harbor/public', publicRules, 'public')
      await world.jump(dayMs + 2 * hourMs)
      for (const node of world.nodes) await shows(node, name, 'blocked')
      const isMasked = async () => !(await keptObjects(world.second)).includes(root.digest)
      await world.until('containerd can no longer reuse the kept manifest', isMasked)
      assert.equal(await world.withRetry(world.second, name, guest), failed)
      assert.equal(await world.pullOn(world.host, name), failed)
    })

    it('a public image is checked once a day after the clocks were briefly 30 days ahead', async () => {
      const { repository, name, config } = await world.holdPublic('clock/web')
      const requests = () => world.upstream.countOwnRequests(repository)
      const pass = (...jump: Parameters<AdmissionLab['jump']>) =>
        world.jump(...jump).then(() => elapse(12_000, 'the real part of that time, in which a node works'))
      async function isCheckedAfter(...jump: Parameters<AdmissionLab['jump']>): Promise<void> {
        const known = requests()
        await pass(...jump)
        await world.until('the daily check', async () => requests() > known)
      }
      await pass(0)
      await isCheckedAfter(dayMs, 30 * dayMs)
      await pass(0)
      const known = requests()
      for (let count = 0; count < 3; count++) await pass(2 * hourMs)
      assert.equal(requests(), known)
      await isCheckedAfter(dayMs)
      for (const node of [world.host, world.control])
        assert.equal(await world.pullOn(node, name), config.digest)
    })
  })
})
