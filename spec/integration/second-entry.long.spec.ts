import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, afterEach, before, describe, it } from 'node:test'
import type { ClusterHealthView } from '../../lib/base/core/activity-view.ts'
import { secondEntryHeader } from '../../lib/base/core/mirror-header.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { causesOf } from '../../lib/node/ops/page/causes.js'
import { containerdReleases } from '../support/containerd-release.ts'
import { createContainer } from '../support/containers.ts'
import { openCri, type PullSecret } from '../support/cri/client.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings, managedHosts } from '../support/installed.ts'
import { measure } from '../support/limits.ts'
import { releasedBin, skipWithoutReleased } from '../support/released.ts'
import { beyondGate } from '../support/scope.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { besideKubelet, type Lab, type LabNode, registry, skipLab, startLab } from './containerd-lab.ts'
import { type PasswordRegistry, setPrivate, startTokenRegistry } from './private-lab.ts'
import { imageOf, outlook, sees } from './private-nodes.ts'

const waiting = { timeoutMs: 60_000, intervalMs: 200 }
/** The registry's own response to the tag, in the words of each version of containerd. */
const refusal = /failed to resolve .*manifests.1\]?: 401 Unauthorized$/
const backOff = () => elapse(10_000, "the kubelet's back-off")

describe('a new installation that mirrors "*", on three versions of containerd', { skip: skipLab }, () => {
  const cleanup = new AsyncDisposableStack()
  let lab: Lab
  let front: PasswordRegistry
  /** The first has the newest containerd. */
  let [first, second, third] = [] as unknown as [LabNode, LabNode, LabNode]
  let intercept: ((path: string) => Promise<number | undefined>) | undefined

  before(async () => {
    const releases = (await containerdReleases()).filter(({ skip }) => skip === false)
    lab = cleanup.use(
      await startLab({
        cri: true,
        envOf: besideKubelet,
        mirrors: ['*'],
        starlingProxyUser: 'starling',
        releaseOf: (index) => releases.at(index - 1),
        configure: (config) => ({ ...config, ...installedSettings, ...managedHosts }),
      }),
    )
    ;[first, second, third] = [lab.node(0), lab.node(1), lab.node(2)]
    front = cleanup.use(await startTokenRegistry(lab, { intercept: async (path) => intercept?.(path) }))
    for (const user of ['starling', ...lab.nodes.map(({ starling }) => starling.name)])
      lab.proxy.redirect(user, front.host)
    await held('open/first')
    for (const node of lab.nodes) await getsSecondEntry(node)
  })
  afterEach(() => {
    intercept = undefined
    lab.proxy.admit('starling')
    lab.proxy.redirect('starling', front.host)
  })
  after(() => cleanup.disposeAsync())

  function getsSecondEntry({ starling }: LabNode) {
    const file = join(starling.dir, 'certs.d', registry, 'hosts.toml')
    return eventually(async () => (await readFile(file, 'utf8')).includes(secondEntryHeader), waiting)
  }

  const nameOf = (repository: string) => `${registry}/${repository}:1`

  /** Returns the image ID, or the error. */
  async function pull({ containerd }: LabNode, repository: string, secret?: PullSecret): Promise<string> {
    using cri = openCri(containerd.socket)
    return await cri.pull(nameOf(repository), secret).catch(String)
  }

  async function push(repository: string, seed: string): Promise<string> {
    const image = await imageOf(`${repository} ${seed}`)
    await lab.upstream.store(repository, '1', image)
    return image.config.digest
  }

  async function held(repository: string): Promise<string> {
    const id = await push(repository, 'old')
    assert.equal(await pull(first, repository), id)
    await createContainer(first.containerd, nameOf(repository))
    for (const node of lab.nodes)
      await eventually(async () => (await outlook(node, nameOf(repository))) === 'public', waiting)
    return id
  }

  const reports = async ({ starling }: LabNode, code: string, repository: string) =>
    (await starling.ops<StatusView>('status')).problemDetails?.some(
      (problem) => problem.code === code && problem.message.includes(nameOf(repository)),
    )

  it('serves a public image in the same pull, if the registry fails without requesting credentials', async () => {
    const id = await held('open/outage')
    for (const status of [404, 503]) {
      intercept = async () => status
      for (const node of lab.nodes) assert.equal(await pull(node, 'open/outage'), id, `${status}`)
    }
  })

  it('serves it under a rate limit on the retry, because the limit may be brief and the policy Always', async () => {
    const id = await held('open/limited')
    intercept = async () => 429
    for (const node of lab.nodes) assert.match(await pull(node, 'open/limited'), /: 429 Too Many Requests/)
    await backOff()
    for (const node of lab.nodes) assert.equal(await pull(node, 'open/limited'), id)
  })

  it("leaves a refused pull to the pod's next secret, and serves no build that the registry refuses", async () => {
    const expired = { ...pullSecret, password: 'expired' }
    await held('open/refused')
    await held('open/secrets')
    intercept = async (path) => (path.includes('open/refused') ? 401 : undefined)
    for (const node of lab.nodes) assert.match(await pull(node, 'open/refused'), refusal)
    // Without its own route, Starling cannot resolve the moved tag for containerd.
    lab.proxy.refuse('starling')
    const current = await push('open/secrets', 'new')
    assert.match(await pull(second, 'open/secrets', expired), /failed to authorize: .*: 401 Unauthorized$/)
    assert.equal(await pull(second, 'open/secrets', pullSecret), current)
    await backOff()
    for (const node of lab.nodes) assert.match(await pull(node, 'open/refused'), refusal)
  })

  it('gets the new build if only containerd reaches the registry, even after one 503', async () => {
    await held('open/moved')
    lab.proxy.refuse('starling')
    for (const node of lab.nodes) {
      const id = await push('open/moved', node.starling.name)
      const statuses = [503]
      intercept = async () => statuses.pop()
      assert.equal(await pull(node, 'open/moved'), id)
    }
  })

  it("keeps a replaced build from a pull of unknown policy, although the new one's layers are unavailable", async () => {
    await held('open/storage')
    const current = await push('open/storage', 'new')
    intercept = async (path) => (path.includes('/blobs/') ? 503 : undefined)
    // Containerd reports the mirror's error for the new build's blob: a 404, or the cause once Starling has found it.
    const lacksNewBuild =
      /failed to copy: .*(content descriptor .*: not found$|: 424 .* does not serve a layer)/
    assert.match(await pull(second, 'open/storage'), lacksNewBuild)
    await eventually(() => reports(second, 'PULL_FAILING', 'open/storage'), waiting)
    await backOff()
    assert.match(await pull(second, 'open/storage'), lacksNewBuild)
    intercept = undefined
    assert.equal(await pull(second, 'open/storage'), current)
  })

  it('names the cause of a failed download on the retry', async () => {
    const id = await push('open/quota', 'only')
    intercept = async (path) => (path.includes('/manifests/sha256') ? 429 : undefined)
    await pull(first, 'open/quota')
    assert.match(await pull(first, 'open/quota'), /\b424\b/)
    intercept = undefined
    assert.equal(await pull(first, 'open/quota'), id)
  })

  it('names the cause of a failed pull, whether or not the cluster holds the private image', async () => {
    const id = await push('team/held', 'only')
    await pull(second, 'team/held', pullSecret)
    await sees(first, nameOf('team/held'), second)
    const causes = new Set<string>()
    for (const host of [front.host, `${front.host.split(':')[0]}:9`]) {
      for (const user of ['starling', first.starling.name]) lab.proxy.redirect(user, host)
      // A registry's error status would outrank the mirror's.
      const wrong = { ...pullSecret, password: 'wrong' }
      const error = await pull(first, 'team/held', wrong)
      assert.equal(error.replaceAll('team/held', 'team/none'), await pull(first, 'team/none', wrong))
      assert.match(error, /\b424\b/)
      causes.add(error)
      await elapse(3000, "the pause that tells a new pull from the pod's next secret")
    }
    assert.equal(causes.size, 2)
    await eventually(() => reports(first, 'PULL_FAILING', 'team/held'), waiting)
    for (const user of ['starling', first.starling.name]) lab.proxy.redirect(user, front.host)
    assert.match(await pull(first, 'open/none'), /NOT_FOUND/)
    assert.equal(await pull(first, 'team/held', pullSecret), id)
    await eventually(async () => !(await reports(first, 'PULL_FAILING', 'team/held')), waiting)
  })

  it('waits once for a silent registry', async (t) => {
    const old = await held('open/silent')
    const current = await push('open/silent', 'new')
    intercept = () => new Promise(() => {})
    const timed = async (what: string, limit: number, run: () => Promise<unknown>) => {
      const startedMs = performance.now()
      await run()
      const durationMs = Math.round(performance.now() - startedMs)
      t.diagnostic(`${what}: ${durationMs} ms`)
      measure(`a silent registry, ${what} (ms)`, durationMs, { atMost: limit })
    }
    const getsOld = async () => assert.equal(await pull(first, 'open/silent'), old)
    await timed('the first pull', 28_000, getsOld)
    await timed('the next pull', 3_000, getsOld)
    intercept = undefined
    assert.ok(!(await reports(first, 'PULL_FAILING', 'open/silent')))
    assert.equal(await pull(first, 'open/silent'), current)
  })

  it('without private, serves only public images when the registry refuses all', async (t) => {
    for (const { starling } of lab.nodes) await setPrivate(starling, [], { public: undefined })
    t.after(() =>
      Promise.all(
        lab.nodes.map(({ starling }) => setPrivate(starling, installedSettings.private, installedSettings)),
      ),
    )
    const [id] = [await push('open/host', 'only'), await push('team/host', 'only')]
    for (const repository of ['open/host', 'team/host']) await pull(first, repository, pullSecret)
    await sees(second, nameOf('team/host'), first)
    const notes = join(first.starling.dir, 'data', 'tag-notes')
    await eventually(async () => (await readFile(notes, 'utf8')).includes('"isPublic":true'), waiting)
    intercept = async () => 401
    await eventually(async () => (await pull(second, 'open/host')) === id, { ...waiting, intervalMs: 10_000 })
    assert.match(await pull(second, 'team/host'), refusal)
  })

  describe('with more failing images than a datagram holds', () => {
    const names = Array.from({ length: 12 }, (_, index) => `open/absent-${'x'.repeat(60)}-${index}`)
    const viewOf = ({ starling }: LabNode) => starling.ops<ClusterHealthView>('cluster')

    async function failOn(node: LabNode): Promise<void> {
      const closed = `${front.host.split(':')[0]}:9`
      for (const user of ['starling', node.starling.name]) lab.proxy.redirect(user, closed)
      for (const error of await Promise.all(names.map((name) => pull(node, name))))
        assert.match(error, /failed to do request: .*: Bad Gateway$/)
    }
    afterEach(() => {
      for (const { starling } of lab.nodes) lab.proxy.redirect(starling.name, front.host)
    })

    it('every node lists them all under the outage, and advises no proxy', async () => {
      await failOn(second)
      await eventually(async () => {
        const [causes, ...others] = (await Promise.all(lab.nodes.map(viewOf))).map((view) =>
          causesOf(view, String),
        )
        assert.deepEqual(others, [causes, causes])
        const outage = causes?.find((cause) => cause.registry === registry)
        const images = outage?.failures.flatMap(({ images }) => images) ?? []
        assert.doesNotMatch(JSON.stringify(outage), /PROXY|…/)
        return names.every((name) => images.includes(nameOf(name)))
      }, waiting)
    })
  })

  it('breaks no pull after a crash, or a rollback that keeps the files', {
    skip: beyondGate || skipWithoutReleased(),
  }, async () => {
    const old = await held('open/rollback')
    await setPrivate(third.starling, 'credentials', {
      manageHosts: false,
      removeHostsAtStop: undefined,
    })
    await third.starling.kill()
    assert.equal(await push('team/stopped', 'only'), await pull(third, 'team/stopped', pullSecret))
    third.starling.bin = await releasedBin()
    await third.starling.start()
    assert.equal(await push('team/stopped', 'next'), await pull(third, 'team/stopped', pullSecret))
    await eventually(async () => (await outlook(third, nameOf('open/rollback'))) === 'public', waiting)
    intercept = async () => 503
    assert.equal(await pull(third, 'open/rollback'), old)
  })
})
