import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { containerdReleases } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { beyondGate } from '../support/scope.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { type Lab, type LabNode, madeUp, registry, skipLab, startLab, wrongBlobs } from './containerd-lab.ts'
import {
  type PasswordRegistry,
  pull,
  setPrivate,
  startFailingRegistry,
  startLoginProxy,
  startTokenRegistry,
} from './private-lab.ts'
import {
  evidenceFile,
  gauge,
  hasVerdict,
  imageOf,
  importWithStarling,
  isVerified,
  outlook,
  reports,
  run,
  sees,
  setPublic,
} from './private-nodes.ts'

const releases = skipLab === false ? (await containerdReleases()).filter(({ skip }) => skip === false) : []
const starlingProxyUser = 'starling'
/** As on a node with a kubelet, only the registry admits a client to a private image. */
const strict = { duringOutage: false }
const denied = /authoriz|denied|401|403|forbidden|not found/i

describe('the detection of private images with real containerd', { skip: skipLab }, () => {
  const cleanup = new AsyncDisposableStack()
  let lab: Lab
  let upstream: PasswordRegistry
  const users = () => [starlingProxyUser, ...lab.nodes.map(({ starling }) => starling.name)]
  const route = (host: string) => {
    for (const user of users()) {
      lab.proxy.admit(user)
      lab.proxy.redirect(user, host)
    }
  }

  /** Makes the registry respond with one status to every request, and returns the host that does so. */
  async function failWith(status: number): Promise<string> {
    const { host } = cleanup.use(await startFailingRegistry(lab, status))
    route(host)
    return host
  }

  /** Restores the registry, pushes an image and pulls it with credentials. Returns its name once every node knows it. */
  async function hold(holder: LabNode, target: string): Promise<string> {
    const name = `${registry}/${target}`
    const [repository = '', tag = ''] = target.split(':')
    route(upstream.host)
    await lab.upstream.store(repository, tag, await imageOf(name))
    await pull(holder, name, pullSecret)
    for (const node of lab.nodes) await sees(node, name, holder)
    return name
  }

  async function restart({ starling }: LabNode): Promise<void> {
    await starling.stop()
    await starling.start()
    await lab.cluster.waitWhole()
  }

  before(async () => {
    lab = cleanup.use(
      await startLab({
        cri: true,
        mirrors: ['*'],
        starlingProxyUser,
        releaseOf: (index) => releases.at(index - 1),
        settings: { resolveTags: true, public: strict },
      }),
    )
    upstream = cleanup.use(await startTokenRegistry(lab))
    route(upstream.host)
    lab.proxy.refuse(starlingProxyUser)
  })
  after(() => cleanup.disposeAsync())

  it('protects a pulled image when only containerd reaches the registry, even if its tag was once imported', async () => {
    for (const [index, holder] of lab.nodes.entries()) {
      const other = lab.node((index + 1) % 3)
      const repository = `${registry}/team/app-${index}`
      const image = await imageOf(repository)
      await lab.push(`team/app-${index}:latest`, image)
      await importWithStarling(holder, `${repository}:latest`)
      await pull(holder, `${repository}:latest`, pullSecret)
      await lab.push(`team/app-${index}:1`, image)
      await pull(holder, `${repository}:1`, pullSecret)
      await sees(other, `${repository}:1`, holder)
      await assert.rejects(pull(other, `${repository}:1`), denied)
      await assert.rejects(pull(other, `${repository}@${image.root.digest}`), denied)
      upstream.forget()
      await pull(other, `${repository}:1`, pullSecret)
      assert.ok(!upstream.requests().includes('GET blobs 200'), 'the layers still come from the peer')
    }
  })

  it('reports the missing proxy in status, check and the metric', { skip: beyondGate }, async () => {
    const node = lab.node(0)
    assert.ok(await reports(node, 'PRIVATE_UNVERIFIED', registry))
    assert.match(
      (await run(node.starling, 'check')).stdout,
      /query upstream\.test:5000.*\(PRIVATE_UNVERIFIED\)/,
    )
    assert.equal(await gauge(node, 'unverified-registry'), 1)
  })

  it('serves imported images in an air gap, even after the importing node has stopped', async () => {
    const [importer, second, third] = [lab.node(0), lab.node(1), lab.node(2)]
    for (const user of users()) lab.proxy.refuse(user)
    const names = [`${madeUp}/by/ctr:1`, `${madeUp}/by/starling:1`] as const
    await lab.import(0, names[0], await imageOf('ctr'))
    await importWithStarling(importer, names[1])
    for (const name of names) {
      await sees(second, name, importer)
      await pull(second, name)
    }
    await importer.starling.stop()
    await restart(second)
    for (const name of names) {
      await sees(third, name, second)
      await pull(third, name)
    }
    await importer.starling.start()
  })

  it('serves a public image during an outage or a rate limit', async () => {
    const [holder, second, third] = [lab.node(0), lab.node(1), lab.node(2)]
    const name = `${registry}/open/app:1`
    route(upstream.host)
    await lab.push('open/app:1', await imageOf(name))
    await pull(holder, name)
    await restart(holder)
    await Promise.all([sees(second, name, holder), sees(third, name, holder)])
    for (const [node, status] of [
      [second, 503],
      [third, 429],
    ] as const) {
      route(cleanup.use(await startFailingRegistry(lab, status)).host)
      await pull(node, name)
    }
  })

  it('keeps a public image available in an outage if it was pulled before the setting', async () => {
    const [holder, other] = [lab.node(0), lab.node(1)]
    const repository = `${registry}/open/earlier`
    route(upstream.host)
    await holder.starling.stop()
    await lab.push('open/earlier:1', await imageOf(repository))
    await pull(holder, `${repository}:1`)
    upstream.forget()
    await restart(holder)
    await eventually(() => hasVerdict(holder, repository, true), { timeoutMs: 30_000 })
    assert.ok(!upstream.requests().includes('GET manifests 200'), 'no request counts as a pull')
    await sees(other, `${repository}:1`, holder)
    for (const user of users()) lab.proxy.refuse(user)
    await pull(other, `${repository}:1`)
  })

  it('refuses an image behind a login page, and corrects the verdict of an earlier release without a pull', async () => {
    const [holder, other] = [lab.node(0), lab.node(2)]
    const repository = `${registry}/team/behind-login`
    route(upstream.host)
    await holder.starling.stop()
    const image = await imageOf(repository)
    await lab.push('team/behind-login:1', image)
    await pull(holder, `${repository}:1`, pullSecret)
    await writeFile(
      evidenceFile(holder),
      JSON.stringify({ version: 1, verdicts: [[repository, true, Date.now()]] }),
    )
    route(cleanup.use(await startLoginProxy(lab)).host)
    await restart(holder)
    await eventually(() => hasVerdict(holder, repository, false), { timeoutMs: 30_000 })
    await sees(other, `${repository}:1`, holder)
    await assert.rejects(pull(other, `${repository}@${image.root.digest}`))
    await assert.rejects(pull(other, `${repository}:1`))
    for (const user of users()) lab.proxy.refuse(user)
    await assert.rejects(pull(lab.node(1), `${repository}@${image.root.digest}`), denied)
  })

  it('names public.imports for an import that its registry refuses', { skip: beyondGate }, async (test) => {
    const [importer, other] = [lab.node(0), lab.node(1)]
    const name = `${registry}/team/unshared:1`
    route(upstream.host)
    await setPublic(lab, { ...strict, imports: false })
    test.after(() => setPublic(lab, strict))
    assert.match(await importWithStarling(importer, name), /public\.imports/)
    await sees(other, name, importer)
    await assert.rejects(pull(other, name), denied)
    assert.equal(await outlook(other, name), 'import-not-shared')
    const { stdout } = await other.starling.cli('explain', name, '--output', 'json')
    assert.match(JSON.parse(stdout).verdict, /public\.imports/)
  })

  describe('with public.imports', { skip: beyondGate }, () => {
    after(() => setPublic(lab, strict))

    it('leaves latest to the registry', async () => {
      const [holder, other] = [lab.node(0), lab.node(1)]
      const latest = await hold(holder, 'open/shared:latest')
      assert.equal(await outlook(other, latest), 'tag-not-shared')
      const moved = await imageOf('moved')
      await lab.upstream.store('open/shared', 'latest', moved)
      await pull(other, latest)
      assert.deepEqual(await wrongBlobs(other.containerd, moved), [])
    })

    it('shares archives and imports of ctr under real and fictitious names, also in an outage', async () => {
      const importer = lab.node(0)
      const prefixes = [`${registry}/team`, `${registry}/open`, `${madeUp}/team`]
      const archived = prefixes.map((prefix) => `${prefix}/archived:1`)
      const built = prefixes.map((prefix) => `${prefix}/built:1`)
      const directory = join(importer.starling.dir, 'data', 'images')
      await mkdir(directory, { recursive: true })
      const entries = await Promise.all(archived.map(async (name) => ({ name, image: await imageOf(name) })))
      await writeOciArchive(join(directory, 'images.tar'), entries)
      for (const name of built) await lab.import(0, name, await imageOf(name))
      for (const name of [...built, ...archived]) {
        await sees(lab.node(1), name, importer)
        await pull(lab.node(1), name)
        assert.equal(await outlook(lab.node(1), name), 'public-import')
      }
      await failWith(503)
      for (const name of [...built, ...archived]) await pull(lab.node(2), name)
    })

    it('tells an image that K3s has imported from one that it has pulled and pinned', async () => {
      for (const [index, holder] of lab.nodes.entries()) {
        const { starling, containerd } = holder
        const other = lab.node((index + 1) % 3)
        const pulled = await hold(holder, `team/listed-${index}:1`)
        const imported = `${registry}/team/k3s-${index}:1`
        const image = await imageOf(imported)
        await starling.stop()
        await lab.import(index, imported, image)
        const source = `containerd.io/distribution.source.upstream.test=team/k3s-${index}`
        for (const digest of image.blobs.keys()) await containerd.ctr('content', 'label', digest, source)
        for (const name of [pulled, imported])
          await containerd.ctr('images', 'label', name, 'io.cattle.k3s.pinned=pinned')
        await restart(holder)
        await sees(other, imported, holder)
        await pull(other, imported)
        await assert.rejects(pull(other, pulled), denied)
      }
    })

    it('predicts which images survive an outage, in which the ingress responds 404', async () => {
      const [holder, other] = [lab.node(0), lab.node(1)]
      const [open, closed] = [await hold(holder, 'open/survivor:1'), await hold(holder, 'team/casualty:1')]
      // The holder requests an image from the registry only after it has announced that image.
      await eventually(() => isVerified(other, closed), { timeoutMs: 10_000 })
      assert.deepEqual([await outlook(other, open), await outlook(other, closed)], ['public', 'private'])
      assert.match((await other.starling.cli('images', '--search', 'casualty')).stdout, /no: private/)
      await failWith(404)
      for (const node of [other, lab.node(2)]) await pull(node, open)
      await assert.rejects(pull(other, closed, pullSecret))
    })

    it('serves what public.repositories lists, but no private image in an outage without a second entry', async () => {
      const [holder, second] = [lab.node(0), lab.node(1)]
      await setPublic(lab, {
        repositories: [`${registry}/team/declared`],
        duringOutage: true,
      })
      await pull(second, await hold(holder, 'team/declared:1'))
      const name = await hold(holder, 'team/scaled:1')
      await assert.rejects(pull(second, name), denied)
      await failWith(503)
      await assert.rejects(pull(second, name, pullSecret))
    })
  })

  it('names a node without the setting on every node, until it is corrected', {
    skip: beyondGate,
  }, async () => {
    await setPrivate(lab.node(2).starling, [])
    for (const node of lab.nodes)
      await eventually(() => reports(node, 'PRIVATE_SETTING_DIFFERS', 'on node-3 '))
    assert.deepEqual(await Promise.all(lab.nodes.map((node) => gauge(node, 'node-differs'))), [0, 0, 1])
    assert.match((await run(lab.node(0).starling, 'check')).stdout, /on node-3 .*\(PRIVATE_SETTING_DIFFERS\)/)
    await setPrivate(lab.node(2).starling, 'credentials', { public: strict })
    await eventually(async () => (await gauge(lab.node(0), 'peer-differs')) === 0)
  })

  it('reports misspelt entries', { skip: beyondGate }, async () => {
    const node = lab.node(0)
    await setPrivate(node.starling, ['nowhere.test', `${registry}/taem`])
    await eventually(async () => (await gauge(node, 'unmatched-entry')) === 2)
    assert.ok(await reports(node, 'PRIVATE_ENTRY_UNMATCHED', 'nowhere.test'))
    assert.ok(await reports(node, 'PRIVATE_ENTRY_UNMATCHED', `${registry}/team?`))
  })
})
