import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { parse, stringify } from 'yaml'
import { openCri, type PullSecret } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { testedReleases } from '../support/scope.ts'
import { starlingBin } from '../support/starling-program.ts'
import { pullSecret as secret } from '../support/upstream-registry.ts'
import {
  ingestedBytes,
  type Lab,
  type LabNode,
  registry,
  skipLab,
  startLab,
  waitHolders,
  wrongBlobs,
} from './containerd-lab.ts'
import {
  type PasswordRegistry,
  pull,
  type Recorder,
  startHtpasswdRegistry,
  startRecorder,
  startTokenRegistry,
} from './private-lab.ts'

const releases = skipLab === false ? await testedReleases() : []
const there = releases.filter(({ skip }) => skip === false)
const wrong: PullSecret = { ...secret, password: 'wrong' }
const largeBytes = 16_000_000

/** Each node runs a different containerd version, and the registry requires credentials. */
describe('private images', { skip: skipLab }, () => {
  let lab: Lab
  const recorders: Recorder[] = []
  let guarded: PasswordRegistry
  /** The first registry, which uses basic authentication, so its credentials can be configured for containerd. */
  let basic: PasswordRegistry | undefined
  const cleanup = new AsyncDisposableStack()
  before(async () => {
    lab = cleanup.use(
      await startLab({
        nodes: Math.max(2, there.length),
        releaseOf: (index) => there[index],
        cri: true,
        bytesPerSecond: 4_000_000,
        configure: (config) => ({ ...config, private: [registry] }),
      }),
    )
    for (const { starling } of lab.nodes) recorders.push(cleanup.use(await startRecorder(starling)))
  })
  after(() => cleanup.disposeAsync())

  /** For a pull by digest, containerd 2 reports only "not found". */
  async function isRefused(node: LabNode, names: readonly string[]): Promise<void> {
    for (const name of names) {
      const reason = name.includes('@')
        ? /authoriz|denied|no basic auth|401|not found/i
        : /authoriz|denied|no basic auth|401/i
      await assert.rejects(pull(node, name), reason, `${name} without a secret`)
      await assert.rejects(pull(node, name, wrong), reason, `${name} with a wrong one`)
    }
  }

  for (const [kind, start, question] of [
    ['htpasswd', startHtpasswdRegistry, ['HEAD manifests 401', 'HEAD manifests 200']],
    ['a token server', startTokenRegistry, ['HEAD manifests 401', 'POST /token 200', 'HEAD manifests 200']],
  ] as const) {
    describe(`of a registry with ${kind}`, () => {
      before(async () => {
        guarded = cleanup.use(await start(lab))
        basic ??= guarded
        for (const { starling } of lab.nodes) lab.proxy.redirect(starling.name, guarded.host)
      })

      for (const release of releases) {
        it(`are authorized by the registry and served by a peer: containerd ${release.series}`, {
          skip: release.skip,
        }, async () => {
          const index = there.indexOf(release)
          const [node, other] = [lab.node(index), lab.node((index + 1) % lab.nodes.length)]
          const target = `${kind.replaceAll(' ', '-')}/app-${index}`
          const image = await buildImage({ seed: target, layers: [{ sizeBytes: 300_000 }] })
          await lab.push(`${target}:1`, image)
          const names = [`${registry}/${target}:1`, `${registry}/${target}@${image.root.digest}`]
          await pull(other, names[0] ?? '', secret)
          await waitHolders(node.starling, names[0] ?? '', [other.starling.name])
          const recorder = recorders[index]
          recorder?.forget()
          await isRefused(node, names)
          const asked = new Set(recorder?.requests().map(({ method, status }) => `${method} ${status}`))
          assert.deepEqual(asked, new Set(['HEAD 404']), 'the mirror says and gives nothing')
          recorder?.forget()

          guarded.forget()
          await pull(node, names[0] ?? '', secret)
          assert.deepEqual(await wrongBlobs(node.containerd, image), [])
          const download = question.map((request) => request.replace('HEAD', 'GET'))
          assert.deepEqual(
            guarded.requests(),
            [...question, ...download],
            'the registry serves only the manifest',
          )
          const seen = recorder?.requests() ?? []
          assert.deepEqual(
            seen.map(({ method, status }) => `${method} ${status}`),
            ['GET 404', 'GET 200', 'GET 200'],
          )
          assert.deepEqual(new Set(seen.map(({ authorization }) => authorization)), new Set([undefined]))
          await isRefused(node, names)
          await pull(node, names[1] ?? '', secret)
        })
      }
    })
  }

  it('that are still downloading are shared only with authorized pulls, and leave the registry once', async () => {
    const [first, second] = [lab.node(0), lab.node(1)]
    guarded.forget()
    const image = await buildImage({ seed: 'large', layers: [{ sizeBytes: largeBytes }] })
    await lab.push('team/large:1', image)
    const name = `${registry}/team/large:1`
    const layer = [...image.blobs].find(([, { descriptor }]) => descriptor.size >= largeBytes)?.[0]
    assert.ok(layer !== undefined)
    const pulling = pull(first, name, secret)
    await eventually(async () => (await ingestedBytes(first.containerd, layer)) > 0)
    await isRefused(second, [name, `${registry}/team/large@${image.root.digest}`])
    assert.ok((await ingestedBytes(first.containerd, layer)) > 0, 'it was still downloading')
    await pull(second, name, secret)
    await pulling
    for (const { containerd } of [first, second]) assert.deepEqual(await wrongBlobs(containerd, image), [])
    const given = guarded.requests().filter((request) => request === 'GET blobs 200')
    assert.equal(given.length, image.blobs.size - 1, 'each blob once')
  })

  async function spread(name: string): Promise<void> {
    const authority = join(lab.cluster.trustDir, 'ca')
    const order = ['spread', name, '--private', '--authority', authority, '--max-disk', '100']
    const { code, stdout, stderr } = await lab.node(0).starling.cli(...order)
    assert.equal(code, 0, stdout + stderr)
  }

  it("that were pulled with a pod's secret can be spread by digest", async () => {
    const image = await buildImage({ seed: 'of a pod', layers: [{ sizeBytes: 300_000 }] })
    await lab.push('team/pod:1', image)
    const name = `${registry}/team/pod:1`
    await pull(lab.node(1), name, secret)
    guarded.forget()
    await spread(`${name}@${image.root.digest}`)
    for (const { containerd } of lab.nodes) assert.deepEqual(await wrongBlobs(containerd, image), [])
    assert.ok(!guarded.requests().some((request) => request.startsWith('GET blobs')), 'no byte')
  })

  it('are spread to nodes without credentials from the one node that has them', async () => {
    const first = lab.node(0)
    const { name: node, registriesFile, configFile } = first.starling
    assert.ok(basic !== undefined)
    lab.proxy.redirect(node, basic.host)
    await recorders.shift()?.[Symbol.asyncDispose]()
    const text = await readFile(registriesFile, 'utf8')
    await writeFile(registriesFile, stringify({ ...parse(text), configs: { [registry]: { auth: secret } } }))
    await runOrFail(process.execPath, [starlingBin, 'configure', '--config', configFile])
    const image = await buildImage({ seed: 'ordered', layers: [{ sizeBytes: largeBytes }] })
    await lab.push('team/ordered:1', image)
    const name = `${registry}/team/ordered:1`
    basic.forget()
    await spread(name)
    const given = basic.requests().filter((request) => request === 'GET blobs 200')
    assert.equal(given.length, image.blobs.size - 1, 'each blob once')
    for (const node of lab.nodes) {
      assert.deepEqual(await wrongBlobs(node.containerd, image), [])
      using cri = openCri(node.containerd.socket)
      assert.ok((await cri.images()).some(({ repoTags }) => repoTags.includes(name)))
      if (node !== first) await isRefused(node, [name])
    }
    await writeFile(registriesFile, text)
    lab.proxy.redirect(node, guarded.host)
  })

  it('are reported by explain and status as authorized by the registry', async () => {
    const { starling } = lab.node(0)
    const said = async (...words: readonly string[]) => (await starling.cli(...words)).stdout
    const explained = JSON.parse(await said('explain', `${registry}/team/large:1`, '--output', 'json'))
    assert.equal(explained.outcome, 'credentials-required', explained.verdict)
    assert.match(await said('status'), /^private: +upstream\.test:5000: the registry authorizes each pull$/m)
  })
})
