import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { findOrFetch } from '../support/conda-programs.ts'
import type { PullSecret } from '../support/cri/client.ts'
import { type Gitea, startGitea } from '../support/gitea.ts'
import { buildImage } from '../support/oci-image.ts'
import { skipWithout } from '../support/requirements.ts'
import { type AdmissionLab, guest, startAdmissionLab } from './admission-lab.ts'
import { type LabNode, registry } from './containerd-lab.ts'
import { waitKept } from './keep-lab.ts'
import { skipPrefetch } from './prefetch-lab.ts'
import { starlingProxyUser } from './private-guards-lab.ts'
import { reports } from './private-nodes.ts'
import { shows } from './private-steps.ts'

const lacking = skipPrefetch || skipWithout('git', 'setpriv')
const program = lacking ? { missing: lacking } : await findOrFetch('gitea')
const skip = 'missing' in program && program.missing
const failed = 'failed'
const layerBytes = 500_000

describe('a real Gitea beside a containerd without Starling', { skip }, () => {
  const undo = new AsyncDisposableStack()
  let world: AdmissionLab
  let gitea: Gitea
  /** The tokens of every organization's owner, and of a user who belongs to none. */
  let member: PullSecret
  let outsider: PullSecret
  let builds = 0

  before(async () => {
    world = await startAdmissionLab(undo)
    const { cluster, nodes, proxy, upstream } = world.lab
    gitea = await startGitea(undo, {
      program: 'path' in program ? program.path : assert.fail(),
      address: upstream.host.replace(/:\d+$/, ''),
      name: registry,
      tlsDir: cluster.dir,
    })
    for (const user of [starlingProxyUser, ...nodes.map(({ starling }) => starling.name)])
      proxy.redirect(user, gitea.host)
    await gitea.addOrganization('open', 'public')
    await gitea.addOrganization('closed', 'private')
    await gitea.addUser('outsider')
    member = (await gitea.issueToken()).secret
    outsider = (await gitea.issueToken('outsider')).secret
  })
  after(() => undo.disposeAsync())

  const podOf = (namespace: string, pull: PullSecret) =>
    ({ namespace, secrets: { pull }, policy: 'Always' }) as const

  /** Pushes a new build under the tag `1`. */
  async function push(repository: string) {
    const layers = [{ sizeBytes: layerBytes, gzip: true }]
    const image = await buildImage({ seed: `build ${++builds}`, layers, entrypoint: ['/none'] })
    await gitea.push(repository, '1', image)
    const name = `${registry}/${repository}:1`
    const names = [name, `${registry}/${repository}@${image.root.digest}`]
    return { ...image, repository, name, names, id: image.config.digest }
  }

  /** Pushes a new build, which a pod on the first node then runs. With a secret, it is private and its namespace is `shop`. */
  async function run(repository: string, secret?: PullSecret) {
    const image = await push(repository)
    const pod = secret ? podOf('shop', secret) : { ...guest, namespace: 'shop' }
    assert.equal(await world.deploy(world.first, image.name, pod), image.id)
    await waitKept(world.second.starling, image, 2)
    for (const node of secret ? [world.first, world.second] : world.nodes)
      await shows(node, image.name, secret ? 'namespaces' : 'public')
    return image
  }

  /** Asserts the result of a pod on the second node, of a pull on the host, and of one without Starling. */
  async function assertEverywhere(name: string, secret: PullSecret | undefined, expected: string) {
    const pod = secret ? podOf('other', secret) : guest
    const results = await Promise.all([
      expected === failed
        ? world.withRetry(world.second, name, pod)
        : world.firstAttempt(world.second, name, pod),
      world.pullOn(world.host, name, secret),
      world.pullOn(world.control, name, secret),
    ])
    assert.deepEqual(results, [expected, expected, expected], name)
  }

  /** Asserts that only the node without Starling downloads a layer from Gitea. */
  async function assertFromPeers(pull: () => Promise<void>): Promise<void> {
    const userOf = ({ starling }: LabNode) => starling.name
    const users = [starlingProxyUser, ...[world.second, world.host, world.control].map(userOf)]
    const known = users.map(world.lab.proxy.bytesOf)
    await pull()
    const layers = users.map((user, index) => (world.lab.proxy.bytesOf(user) - known[index]!) / layerBytes)
    assert.deepEqual(layers.map(Math.floor), [0, 0, 0, 1])
  }

  async function outage(): Promise<AsyncDisposable> {
    await gitea.stop()
    return { [Symbol.asyncDispose]: gitea.start }
  }

  it('a public image comes from peers', async () => {
    const { names, id } = await run('open/web')
    await assertFromPeers(async () => {
      for (const name of names) await assertEverywhere(name, undefined, id)
    })
  })

  it('a private image comes from peers, and only with a token that has access to it', async () => {
    const { names, id } = await run('closed/api', member)
    for (const secret of [undefined, outsider])
      await Promise.all(names.map((name) => assertEverywhere(name, secret, failed)))
    await assertFromPeers(async () => {
      for (const name of names) await assertEverywhere(name, member, id)
    })
  })

  for (const visibility of ['public', 'private'])
    it(`a moved ${visibility} tag resolves to its new build`, async () => {
      const [owner, secret] = visibility === 'public' ? ['open'] : ['closed', member]
      const old = await run(`${owner}/moved`, secret)
      await assertEverywhere(old.name, secret, old.id)
      const { name, id } = await push(old.repository)
      await assertEverywhere(name, secret, id)
    })

  for (const visibility of ['private', 'limited'])
    it(`a public image needs a token once its organization is ${visibility}, also in an outage`, async () => {
      const owner = `later-${visibility}`
      await gitea.addOrganization(owner, 'public')
      const { name, names, id } = await run(`${owner}/web`)
      await gitea.setVisibility(owner, visibility)
      await assertEverywhere(name, undefined, failed)
      await world.until(`${name} is reported`, () => reports(world.first, 'IMAGE_WITHDRAWN', name))
      {
        await using _ = await outage()
        await Promise.all(names.map((one) => assertEverywhere(one, undefined, failed)))
      }
      await assertEverywhere(name, member, id)
    })

  it('a revoked token gets no image, not even in the namespace that runs it', async () => {
    const { secret, revoke } = await gitea.issueToken()
    const { name, names, id } = await run('closed/revoked', secret)
    await revoke()
    const pulls = names.flatMap((one) => [
      world.withRetry(world.second, one, podOf('shop', secret)),
      ...[world.host, world.control].map((node) => world.pullOn(node, one, secret)),
    ])
    assert.deepEqual(new Set(await Promise.all(pulls)), new Set([failed]))
    assert.equal(await world.firstAttempt(world.second, name, podOf('shop', member)), id)
  })

  it('a deleted public tag still starts', async () => {
    const { repository, name, id } = await run('open/deleted')
    await gitea.deleteTag(repository, '1')
    assert.equal(await world.pullOn(world.control, name), failed)
    assert.equal(await world.withRetry(world.second, name, guest), id)
  })

  it('in an outage, any pod gets a public image, and only its namespace a private one', async () => {
    const { second, host, control } = world
    const [open, closed] = [await run('open/outage'), await run('closed/outage', member)]
    {
      await using _ = await outage()
      await Promise.all(closed.names.map((name) => assertEverywhere(name, outsider, failed)))
      assert.equal(await world.firstAttempt(second, closed.name, podOf('shop', member)), closed.id)
      assert.equal(await world.firstAttempt(second, open.name, guest), open.id)
      assert.equal(await world.pullOn(host, open.name), open.id)
      for (const { name } of [open, closed]) assert.equal(await world.pullOn(control, name, member), failed)
    }
    const { name, id } = await push(open.repository)
    await assertEverywhere(name, undefined, id)
  })
})
