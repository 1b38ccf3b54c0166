import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { after, before, describe, it } from 'node:test'
import { probeValidMs } from '../../lib/adapters/upstream/upstream-reach.ts'
import type { ExplainView } from '../../lib/base/core/activity-view.ts'
import { openCri } from '../support/cri/client.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage, type TestImage } from '../support/oci-image.ts'
import { runOrFail, runToEnd } from '../support/processes.ts'
import { beyondGate, testedReleases } from '../support/scope.ts'
import { starlingBin } from '../support/starling-program.ts'
import {
  type Lab,
  type LabNode,
  registry,
  skipLab,
  startLab,
  waitHolders,
  wrongBlobs,
} from './containerd-lab.ts'
import { startFailingRegistry } from './private-lab.ts'

const releases = skipLab === false ? await testedReleases() : []
const there = releases.filter(({ skip }) => skip === false)
const layerBytes = 3_000_000

/** Each node runs a different containerd version. */
describe('with resolveTags: fresh', { skip: skipLab }, () => {
  let lab: Lab
  before(async () => {
    lab = await startLab({
      nodes: Math.max(3, there.length),
      releaseOf: (index) => there[index],
      cri: true,
      configure: (config) => ({ ...config, resolveTags: 'fresh' }),
    })
  })
  after(() => lab?.[Symbol.asyncDispose]())

  const image = (seed: string) => buildImage({ seed, layers: [{ sizeBytes: layerBytes }] })
  const names = () => lab.nodes.map(({ starling }) => starling.name)
  const fromUpstream = () => names().reduce((sum, name) => sum + lab.proxy.bytesOf(name), 0)

  async function pull({ containerd }: LabNode, how: string, name: string): Promise<void> {
    if (how === 'ctr') return void (await containerd.pull(name))
    using cri = openCri(containerd.socket)
    await cri.pull(name)
  }

  async function has(node: LabNode, name: string, expected: TestImage): Promise<void> {
    const list = await node.containerd.ctr('images', 'ls', `name==${name}`)
    assert.ok(list.includes(expected.root.digest), `${node.starling.name} has another image:\n${list}`)
    assert.deepEqual(await wrongBlobs(node.containerd, expected), [])
  }

  for (const how of ['ctr', 'kubelet']) {
    it(`a moved tag is updated on all nodes for ${how}, with about one download from upstream`, async () => {
      const name = `${registry}/team/${how}:dev`
      const [old, fresh] = [await image(`old ${how}`), await image(`new ${how}`)]
      await lab.push(`team/${how}:dev`, old)
      for (const node of lab.nodes) await pull(node, how, name)
      await waitHolders(lab.node(0).starling, name, names())
      await lab.push(`team/${how}:dev`, fresh)
      const before = fromUpstream()
      await pull(lab.node(0), how, name)
      await waitHolders(lab.node(1).starling, `${registry}/team/${how}@${fresh.root.digest}`, ['node-1'])
      assert.doesNotMatch((await lab.node(1).starling.cli('status')).stdout, /TAG_DISPUTED/)
      for (const node of lab.nodes.slice(1)) await pull(node, how, name)
      for (const node of lab.nodes) await has(node, name, fresh)
      assert.ok(fromUpstream() - before < 1.5 * layerBytes, `${fromUpstream() - before} bytes`)
    })
  }

  it('a pull fails if the registry responds 401, 403 or 404 for the tag, even if a peer has it', async () => {
    const name = `${registry}/team/closed:1`
    await lab.push('team/closed:1', await image('closed'))
    await pull(lab.node(0), 'ctr', name)
    await waitHolders(lab.node(1).starling, name, ['node-1'])
    for (const status of [401, 403, 404]) {
      // A host that also responds 404 for the API root has no registry behind it, which is an outage.
      using failing = await startFailingRegistry(lab, status, status === 404 ? /manifests/ : /^/)
      lab.proxy.redirect(lab.node(1).starling.name, failing.host)
      await assert.rejects(pull(lab.node(1), 'ctr', name), `after ${status}`)
      lab.admit(lab.node(1))
      // The next status must not be decided by this one's cached probe.
      await elapse(probeValidMs, "the lifetime of a probe's result")
    }
    await pull(lab.node(1), 'ctr', name)
  })

  it('the cluster resolves a tag that gets 429 or 503, although the API root responds', async () => {
    for (const status of [429, 503]) {
      const name = `${registry}/team/status-${status}:1`
      const expected = await image(name)
      await lab.push(`team/status-${status}:1`, expected)
      await pull(lab.node(0), 'ctr', name)
      await waitHolders(lab.node(1).starling, name, ['node-1'])
      using failing = await startFailingRegistry(lab, status, /manifests/)
      lab.proxy.redirect(lab.node(1).starling.name, failing.host)
      await pull(lab.node(1), 'kubelet', name).finally(() => lab.admit(lab.node(1)))
      await has(lab.node(1), name, expected)
    }
  })

  it('pull and check report that the registry resolves tags', async () => {
    const { starling } = lab.node(0)
    const run = (...args: readonly string[]) =>
      runToEnd(process.execPath, [starlingBin, ...args, '--config', starling.configFile])
    const pulled = await run('pull', `${registry}/team/ctr:dev`)
    assert.match(pulled.stderr, /containerd does so only while upstream\.test:5000 is unreachable/)
    const checked = await run('check')
    // The command lacks containerd's proxy, so it cannot resolve the name.
    assert.match(
      checked.stdout,
      /^tags +warning +upstream\.test:5000 .*HTTPS_PROXY.*\(REGISTRY_UNREACHABLE\)$/m,
    )
  })

  for (const [index, release] of releases.entries()) {
    it(`the cluster resolves tags while the registry is unreachable: containerd ${release.series}`, {
      skip: release.skip,
    }, async (t) => {
      const node = lab.node(index)
      // The outage must last until `explain`, which probes the registry again.
      t.after(() => lab.admit(node))
      const other = lab.node((index + 1) % lab.nodes.length)
      for (const how of ['ctr', 'kubelet']) {
        const target = `team/down-${how}-${index}:1`
        const name = `${registry}/${target}`
        const expected = await image(target)
        await lab.push(target, expected)
        await pull(other, 'ctr', name)
        await waitHolders(node.starling, name, [other.starling.name])
        // Either the registry is unreachable, or its load balancer responds with an error.
        lab.admit(node)
        if (how === 'ctr') lab.proxy.refuse(node.starling.name)
        else await lab.answerWith(node, 503)
        await pull(node, how, name)
        await has(node, name, expected)
      }
      const { stdout } = await node.starling.cli('status')
      const explained = await node.starling.ops<ExplainView>(
        `explain/${registry}/team/down-kubelet-${index}:1`,
      )
      assert.deepEqual(
        [explained.outcome, explained.steps.find(({ step }) => step === 'tag')?.code],
        ['cluster', 'outage'],
      )
      // The registry's state is cached for two seconds, so it may still be the proxy's earlier response.
      assert.match(stdout, /REGISTRY_UNREACHABLE.* upstream\.test:5000 .*\n +.* (403|503)$/m)
      assert.match(
        stdout,
        /all registries: resolved by the registry, or by the cluster while the registry is unreachable/,
      )
    })
  }

  it('moved tags and registry outages are also handled with the "*" mirror', {
    skip: beyondGate,
  }, async () => {
    for (const { starling } of lab.nodes) {
      const reloads = (await starling.metric('starling_reloads_total')) ?? 0
      await writeFile(starling.registriesFile, 'mirrors: {"*": }\n')
      process.kill(starling.pid ?? 0, 'SIGHUP')
      await eventually(async () => ((await starling.metric('starling_reloads_total')) ?? 0) > reloads)
      await runOrFail(process.execPath, [starlingBin, 'configure', '--config', starling.configFile])
    }
    const name = `${registry}/team/all:dev`
    const [old, fresh] = [await image('old all'), await image('new all')]
    await lab.push('team/all:dev', old)
    for (const node of lab.nodes) await pull(node, 'kubelet', name)
    await waitHolders(lab.node(0).starling, name, names())
    await lab.push('team/all:dev', fresh)
    for (const node of lab.nodes) {
      await pull(node, 'kubelet', name)
      await has(node, name, fresh)
    }
    const down = `${registry}/team/all-down:1`
    const kept = await image('all down')
    await lab.push('team/all-down:1', kept)
    await pull(lab.node(0), 'ctr', down)
    for (const node of lab.nodes.slice(1)) {
      await waitHolders(node.starling, down, ['node-1'])
      lab.proxy.refuse(node.starling.name)
    }
    for (const node of lab.nodes.slice(1)) {
      await pull(node, 'ctr', down)
      await has(node, down, kept)
    }
  })
})
