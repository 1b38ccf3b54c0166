import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/core/ops-view.ts'
import type { ProblemCode } from '../../lib/core/problems.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { buildImage } from '../support/oci-image.ts'
import { hasProblem } from '../support/problems.ts'
import { runToEnd } from '../support/processes.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { type Lab, type LabNode, madeUp, registry, skipLab, startLab, waitHolders } from './containerd-lab.ts'
import {
  type PasswordRegistry,
  pull,
  setPrivate,
  startFailingRegistry,
  startHtpasswdRegistry,
  startLoginProxy,
  startTokenRegistry,
} from './private-lab.ts'

const releases = skipLab === false ? (await containerdReleases()).filter(({ skip }) => skip === false) : []
const starlingProxyUser = 'starling'
const denied = /authoriz|denied|401|403|forbidden|not found/i
const imageOf = (seed: string) => buildImage({ seed, layers: [{ sizeBytes: 30_000 }] })
const reports = async ({ starling }: LabNode, code: ProblemCode, value: string) =>
  hasProblem(await starling.ops<StatusView>('status'), code, value)
const gauge = ({ starling }: LabNode, reason: string) =>
  starling.metric('starling_private_problems', `reason="${reason}"`)

const evidenceFile = ({ starling }: LabNode) => join(starling.dir, 'data', 'public-images')

/** Whether the node has stored a verified verdict with this value. */
async function hasVerdict(node: LabNode, name: string, isPublic: boolean): Promise<boolean> {
  const { verdicts } = JSON.parse(await readFile(evidenceFile(node), 'utf8')) as { verdicts: unknown[][] }
  return verdicts.some((entry) => entry[0] === name && entry[1] === isPublic && entry[3] === true)
}

/** Runs a command with the node's configuration. Its proxy is a closed port, so it reaches no registry. */
function run({ bin, configFile, address }: LabNode['starling'], ...args: string[]) {
  const env = { ...process.env, HTTPS_PROXY: `http://${address}:9`, NO_PROXY: address }
  return runToEnd(process.execPath, [bin, ...args, '--config', configFile], { env })
}

describe('private: auto with real containerd', { skip: skipLab }, () => {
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
  const sees = (node: LabNode, name: string, ...holders: LabNode[]) =>
    waitHolders(
      node.starling,
      name,
      holders.map(({ starling }) => starling.name),
    )

  async function restart({ starling }: LabNode): Promise<void> {
    await starling.stop()
    await starling.start()
    await lab.cluster.waitWhole()
  }

  async function importWithStarling({ starling }: LabNode, name: string): Promise<void> {
    const archive = join(starling.dir, 'archive.tar')
    await writeOciArchive(archive, [{ name, image: await imageOf(name) }])
    const { code, stderr } = await run(starling, 'import', archive)
    assert.equal(code, 0, stderr)
  }

  before(async () => {
    lab = cleanup.use(
      await startLab({
        ...{ cri: true, mirrors: ['*'], starlingProxyUser },
        releaseOf: (index) => releases.at(index - 1),
        configure: (config) => ({ ...config, private: 'auto' }),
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

  it('reports the missing proxy in status, check and the metric', async () => {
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

  it('serves a public image during an outage, and refuses it once the registry does', async () => {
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
    route(cleanup.use(await startHtpasswdRegistry(lab)).host)
    await restart(holder)
    await assert.rejects(pull(holder, name), denied)
    for (const user of users()) lab.proxy.refuse(user)
    await assert.rejects(pull(second, name), denied, 'the refusal replaces the verdict on peers')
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
    await eventually(() => hasVerdict(other, repository, false))
    for (const user of users()) lab.proxy.refuse(user)
    await assert.rejects(pull(lab.node(1), `${repository}@${image.root.digest}`), denied)
  })

  it('names a node without the setting on every node, until it is corrected', async () => {
    await setPrivate(lab.node(2).starling, [])
    for (const node of lab.nodes)
      await eventually(() => reports(node, 'PRIVATE_SETTING_DIFFERS', 'on node-3 '))
    assert.deepEqual(await Promise.all(lab.nodes.map((node) => gauge(node, 'node-differs'))), [0, 0, 1])
    assert.match((await run(lab.node(0).starling, 'check')).stdout, /on node-3 .*\(PRIVATE_SETTING_DIFFERS\)/)
    await setPrivate(lab.node(2).starling, 'auto')
    await eventually(async () => (await gauge(lab.node(0), 'peer-differs')) === 0)
  })

  it('reports misspelt entries', async () => {
    const node = lab.node(0)
    await setPrivate(node.starling, ['nowhere.test', `${registry}/taem`])
    await eventually(async () => (await gauge(node, 'unmatched-entry')) === 2)
    assert.ok(await reports(node, 'PRIVATE_ENTRY_UNMATCHED', 'nowhere.test'))
    assert.ok(await reports(node, 'PRIVATE_ENTRY_UNMATCHED', `${registry}/team?`))
  })
})
