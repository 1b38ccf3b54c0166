import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { containerdReleases } from '../support/containerd-release.ts'
import { openCri, type PullSecret } from '../support/cri/client.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings, managedHosts } from '../support/installed.ts'
import { besideKubelet, type Lab, type LabNode, registry, skipLab, startLab } from './containerd-lab.ts'
import { type LoginRegistry, type RepositoryRules, secrets, startLoginRegistry } from './login-registry.ts'
import { setPrivate } from './private-lab.ts'
import { imageOf, outlook } from './private-nodes.ts'

const { valid, expired, foreign } = secrets
const waiting = { timeoutMs: 60_000, intervalMs: 200 }
const refusals = [
  { scheme: 'Basic', refusal: 401 },
  { scheme: 'Basic', refusal: 403 },
  { scheme: 'Bearer', refusal: 401 },
  { scheme: 'Bearer', refusal: 403 },
  { scheme: 'Bearer', refusal: 404 },
  { scheme: 'Bearer', refusal: 429 },
] as const
const bearer = refusals[2]

describe('pods with several secrets, on containerd 1.7 and the newest version', { skip: skipLab }, () => {
  const cleanup = new AsyncDisposableStack()
  let lab: Lab
  let front: LoginRegistry
  let count = 0

  before(async () => {
    const releases = (await containerdReleases()).filter(({ skip }) => skip === false)
    const used = [releases.at(-1), releases.find(({ series }) => series === '1.7')]
    const settings = { ...installedSettings.public, repositories: [`${registry}/listed`] }
    lab = cleanup.use(
      await startLab({
        nodes: 2,
        cri: true,
        envOf: besideKubelet,
        starlingProxyUser: 'starling',
        releaseOf: (index) => used[index],
        configure: (config) => ({ ...config, ...installedSettings, ...managedHosts, public: settings }),
      }),
    )
    const tls = { certFile: join(lab.cluster.dir, 'tls.crt'), keyFile: join(lab.cluster.dir, 'tls.key') }
    front = cleanup.use(await startLoginRegistry(tls, lab.upstream.host.replace(/:\d+$/, '')))
    for (const user of ['starling', ...lab.nodes.map(({ starling }) => starling.name)])
      lab.proxy.redirect(user, front.host)
  })
  after(() => cleanup.disposeAsync())

  /** Tries the secrets in turn, as the kubelet does. Returns the image ID, or undefined. */
  async function pull({ containerd }: LabNode, repository: string, ...all: PullSecret[]) {
    using cri = openCri(containerd.socket)
    let id: string | undefined
    for (const secret of all.length > 0 ? all : [undefined])
      id ??= await cri.pull(`${registry}/${repository}:1`, secret).catch(() => undefined)
    return id
  }

  async function push(repository: string, seed: string): Promise<string> {
    const image = await imageOf(`${repository} ${seed}`)
    front.push(repository, image)
    return image.config.digest
  }

  /** The cluster holds an old build that any pod may pull. The tag then moves, and the repository gets these rules. */
  async function moved(kind: 'listed' | 'once-public' | 'unrestricted', rules: RepositoryRules) {
    const repository = `${kind}/app-${count++}`
    front.rules.set(repository, { ...bearer, admits: kind === 'listed' ? 'valid' : 'anyone' })
    const old = await push(repository, 'old')
    assert.equal(await pull(lab.node(0), repository, valid), old)
    for (const node of lab.nodes)
      await eventually(
        async () => /^(public|unrestricted)/.test(`${await outlook(node, `${registry}/${repository}:1`)}`),
        waiting,
      )
    const notes = join(lab.node(0).starling.dir, 'data', 'tag-notes')
    if (kind === 'unrestricted')
      await eventually(
        async () => new RegExp(`${repository}\\b[^}]*"isPublic":true`).test(await readFile(notes, 'utf8')),
        waiting,
      )
    front.rules.set(repository, rules)
    return { repository, old, current: await push(repository, 'new') }
  }

  const onEachNode = async (run: (node: LabNode) => Promise<void>) =>
    void (await Promise.all(lab.nodes.map(run)))
  const backOff = () => elapse(10_000, "the kubelet's back-off")

  function keepsThePromises(kind: Parameters<typeof moved>[0]) {
    it(`a valid secret after refused ones gets the registry's build of a repository that is ${kind}`, async () => {
      for (const how of refusals)
        await onEachNode(async (node) => {
          const { repository, current } = await moved(kind, { ...how, admits: 'valid' })
          assert.equal(await pull(node, repository, expired, foreign, valid), current, JSON.stringify(how))
        })
    })

    it(`a repository that is ${kind} and refuses everyone costs one back-off, unless that withdraws its image`, async () => {
      const images: Awaited<ReturnType<typeof moved>>[] = []
      for (const how of refusals) images.push(await moved(kind, { ...how, admits: 'none' }))
      const pullAll = (all: typeof images) =>
        Promise.all(
          all.flatMap(({ repository }) => lab.nodes.map((node) => pull(node, repository, foreign, valid))),
        )
      assert.deepEqual(new Set(await pullAll(images)), new Set([undefined]))
      await backOff()
      assert.deepEqual(
        await pullAll(images),
        images.flatMap(({ old }, index) => {
          const isWithdrawn = kind === 'once-public' && [401, 403].includes(refusals[index]?.refusal ?? 0)
          return Array(2).fill(isWithdrawn ? undefined : old)
        }),
      )
    })
  }

  keepsThePromises('listed')
  keepsThePromises('once-public')

  it('pods that pull concurrently on several nodes all get the new build', async () => {
    const { repository, current } = await moved('listed', { ...bearer, admits: 'valid', latencyMs: 100 })
    const pulls = lab.nodes.flatMap((node) =>
      [0, 300, 1_000].map(async (delayMs) => {
        await elapse(delayMs, "the pod's creation")
        return pull(node, repository, expired, foreign, valid)
      }),
    )
    assert.deepEqual(new Set(await Promise.all(pulls)), new Set([current]))
  })

  it('a secret whose quota is used up leaves the pull to the next one, and a retry of unknown policy fails', () =>
    onEachNode(async (node) => {
      const rules = { ...bearer, admits: 'anyone', quota: 429 } as const
      const [first, second] = [await moved('once-public', rules), await moved('once-public', rules)]
      assert.equal(await pull(node, first.repository, foreign, valid), first.current)
      assert.equal(await pull(node, second.repository, foreign), undefined)
      await backOff()
      assert.equal(await pull(node, second.repository, foreign), undefined)
    }))

  it('five secrets cost no more requests of Starling than two', (test) =>
    onEachNode(async (node) => {
      for (const kind of ['listed', 'team']) {
        const costs = []
        for (const refusedCount of [1, 4]) {
          const rules = { ...bearer, admits: 'valid', latencyMs: 300 } as const
          const { repository } =
            kind === 'listed' ? await moved(kind, rules) : { repository: `team/${count++}` }
          front.rules.set(repository, rules)
          const current = await push(repository, 'new')
          const [known, startedMs] = [front.countOwnRequests(repository), performance.now()]
          assert.equal(await pull(node, repository, ...Array(refusedCount).fill(expired)), undefined)
          costs.push(front.countOwnRequests(repository) - known)
          assert.equal(await pull(node, repository, valid), current)
          test.diagnostic(`${kind}, ${refusedCount} refused: ${Math.round(performance.now() - startedMs)} ms`)
        }
        assert.deepEqual(costs, [3, 3], kind)
      }
    }))

  it('a valid secret gets the new build if only containerd reaches the registry', async (test) => {
    const rules = { ...bearer, admits: 'valid' } as const
    const images = [await moved('listed', rules), await moved('listed', rules)]
    lab.proxy.refuse('starling')
    test.after(() => {
      lab.proxy.admit('starling')
      lab.proxy.redirect('starling', front.host)
    })
    for (const [index, { repository, current }] of images.entries())
      assert.equal(await pull(lab.node(index), repository, expired, valid), current)
  })

  describe('without private', () => {
    before(() => onEachNode(({ starling }) => setPrivate(starling, [], { public: undefined })))
    keepsThePromises('unrestricted')
  })
})
