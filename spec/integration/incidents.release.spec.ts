// The reports during faults of the registry and restarts of the nodes, with real containerd in network namespaces and an open dashboard.

import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, afterEach, before, describe, it } from 'node:test'
import type { ClusterHealthView, PullsView } from '../../lib/base/core/activity-view.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { forwardPage } from '../../lib/node/ops/page/forward.ts'
import { Browser } from '../support/browser.ts'
import {
  type NamespaceNetwork,
  namespaceNetwork,
  skipWithoutNamespaces,
} from '../support/cluster/namespaces.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually, repeatUntil } from '../support/eventually.ts'
import { managedHosts } from '../support/installed.ts'
import { buildImage } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { skipWithout } from '../support/requirements.ts'
import { type Lab, type LabNode, registry, skipLab, startLab, waitStore } from './containerd-lab.ts'
import { kubeletPull } from './cri-rollout.ts'

const mebibyte = 2 ** 20
const waits = { timeoutMs: 240_000, intervalMs: 250 }
const pictures = join(import.meta.dirname, '../../.tmp/incidents')
const skip = skipLab || skipWithout('chromium') || skipWithoutNamespaces()

describe('the reports during an incident', { skip }, () => {
  const undo = new AsyncDisposableStack()
  let network: NamespaceNetwork
  let lab: Lab
  let browser: Browser
  let viewer: LabNode
  let first: LabNode
  let second: LabNode

  const cluster = () => viewer.starling.ops<ClusterHealthView>('cluster')
  const status = async () => (await viewer.starling.cli('status', '--cluster')).stdout
  const isHealthy = async () => (await cluster()).counts.healthy === 3
  const keepPicture = async (name: string) =>
    writeFile(join(pictures, `${name}.png`), await browser.picture(true))
  const pageNow = () =>
    browser.evaluate<{ headline: string; entries: string[] }>(`({
      headline: document.querySelector('#headline').innerText.replaceAll(/\\s+/g, ' '),
      entries: [...document.querySelectorAll('#attention > li')].map((entry) => entry.innerText),
    })`)

  async function push(name: string, ...sizesMib: number[]): Promise<string> {
    const layers = sizesMib.map((size) => ({ sizeBytes: size * mebibyte, gzip: 'stored' as const }))
    await lab.push(`team/${name}:1`, await buildImage({ seed: name, layers }))
    return `${registry}/team/${name}:1`
  }

  async function pulledBytes({ starling }: LabNode, name: string): Promise<number> {
    const { pulls } = await viewer.starling.ops<PullsView>('pulls')
    return pulls.find(({ node, image }) => node === starling.name && image === name)?.bytes ?? 0
  }

  /** Changes the firewall in the namespaces of all nodes. */
  async function nft(rules: string): Promise<void> {
    for (const index of lab.nodes.keys()) {
      const [file = '', ...args] = network.commandFor(index, 'nft', [rules])
      await runOrFail(file, args)
    }
  }

  /** The nodes reach the registry only through the lab's proxy. */
  function dropPackets(): Promise<void> {
    const chain = (hook: string, end: string) =>
      `chain ${hook} { type filter hook ${hook} priority 0; ip ${end}addr ${network.hostAddress} tcp ${end}port ${new URL(lab.proxy.url).port} drop; };`
    return nft(`table inet outage { ${chain('input', 's')} ${chain('output', 'd')} }`)
  }
  /** `add` spares `delete` an error on a node without the table. */
  const passPackets = () => nft('add table inet outage; delete table inet outage')

  before(async () => {
    await mkdir(pictures, { recursive: true })
    network = undo.use(await namespaceNetwork(3))
    // Otherwise a follower may leave its throttled leader to measure the registry, and both nodes would then hold a connection to it.
    const configure = (config: object) => ({ ...config, ...managedHosts, transfer: { metered: true } })
    lab = undo.use(await startLab({ network, cri: true, registryKind: 'token', configure }))
    ;[viewer, first, second] = [lab.node(0), lab.node(1), lab.node(2)]
    const page = undo.adopt(await forwardPage(viewer.starling.opsSocket, 0), (one) => one.stop())
    browser = undo.use(await Browser.start())
    await browser.look({ width: 1280, height: 900 })
    await browser.open(page.url)
    await eventually(async () => /3 nodes, no problems/.test((await pageNow()).headline), waits)
  })
  afterEach(async () => {
    await passPackets()
    lab.proxy.setRate(Number.POSITIVE_INFINITY)
  })
  after(() => undo.disposeAsync())

  it('show no stall after a pull of an image that the node had, and has removed since', async () => {
    const name = await push('job', 1)
    for (let time = 0; time < 2; time++) await kubeletPull(first, name)
    using cri = openCri(first.containerd.socket)
    await cri.removeImage(name)
    // A pull counts as waiting from 10 s after its last request.
    const untilMs = performance.now() + 15_000
    await repeatUntil(async () => {
      assert.deepEqual((await first.starling.ops<StatusView>('status')).problems, [])
      return performance.now() > untilMs
    }, waits)
  })

  it('list and count a download that continues across a restart of Starling', async () => {
    const [name, before] = [await push('restart', 15, 6, 6, 6, 6), (await cluster()).traffic.registryBytes]
    lab.proxy.setRate(mebibyte)
    const pulling = kubeletPull(first, name)
    await eventually(async () => (await pulledBytes(first, name)) >= 8 * mebibyte, waits)
    await first.starling.stop()
    lab.proxy.setRate(mebibyte / 8)
    await first.starling.start(waits.timeoutMs)
    await eventually(async () => (await pulledBytes(first, name)) >= 8 * mebibyte, { timeoutMs: 60_000 })
    lab.proxy.setRate(Number.POSITIVE_INFINITY)
    await pulling
    const countedMib = async () => Math.round(((await cluster()).traffic.registryBytes - before) / mebibyte)
    await eventually(async () => assert.equal(await countedMib(), 39) ?? true, { timeoutMs: 30_000 })
  })

  it("name no file of another node for a store's fault", async () => {
    await first.containerd.stop()
    const text = await eventually(async () => /STORE_UNAVAILABLE/.exec(await status())?.input, waits)
    await first.containerd.restart()
    await waitStore(first.starling)
    assert.match(text, /Fix: Start containerd/)
    assert.ok(!text.includes(viewer.starling.configFile), text)
    await eventually(isHealthy, waits)
  })

  it('do not blame containerd while a node restarts', async (t) => {
    const codes = new Set<string>()
    const note = ({ nodes }: ClusterHealthView) => {
      for (const { code } of nodes.flatMap(({ problems }) => problems)) codes.add(code)
    }
    await first.starling.stop()
    first.starling.launch()
    // Only the node itself reports early enough, and it does not respond at first.
    await eventually(
      async () => {
        const view = await first.starling.ops<ClusterHealthView>('cluster')
        note(view)
        return view.counts.healthy === 3
      },
      { ...waits, intervalMs: 10 },
    )
    t.diagnostic(`codes: ${[...codes]}`)
    assert.ok(!codes.has('STORE_UNAVAILABLE'))
  })

  it("show one incident while the registry's packets are dropped during a download on two nodes", async (t) => {
    const name = await push('dropped', 30)
    lab.proxy.setRate(mebibyte)
    const pulling = [first, second].map((node) => kubeletPull(node, name).catch((error: unknown) => error))
    for (const node of [first, second])
      await eventually(async () => (await pulledBytes(node, name)) >= 4 * mebibyte, waits)
    await dropPackets()
    const droppedMs = performance.now()
    const seen: { headline: string; entries: string[] }[] = []
    await repeatUntil(async () => {
      const page = await pageNow()
      if (JSON.stringify(page) !== JSON.stringify(seen.at(-1))) {
        t.diagnostic(`${Math.round((performance.now() - droppedMs) / 1000)} s: ${JSON.stringify(page)}`)
        await keepPicture(`dropped-${seen.push(page)}`)
      }
      // The node that downloads from the registry keeps its connection, so only the other one fails soon.
      const { nodes } = await cluster()
      const codes = nodes.flatMap(({ problems }) => problems.map(({ code }) => code))
      return codes.includes('REGISTRY_STALLED') && /is down\. 1 image cannot be pulled/.test(page.headline)
    }, waits)
    for (const { headline, entries } of seen) {
      assert.ok(entries.length <= 1, entries.join('\n'))
      assert.doesNotMatch(headline + entries, /No registry or node is down|push the image/i)
    }
    const states = seen.map(({ headline }) => /no problems|stalled|down/.exec(headline)?.[0])
    assert.deepEqual(
      states.filter((state, index) => state !== states[index - 1]),
      ['no problems', 'stalled', 'down'],
    )
    assert.equal((await status()).match(/REGISTRY_\w+ \(warning\)/g)?.length, 1)

    await passPackets()
    lab.proxy.setRate(Number.POSITIVE_INFINITY)
    await Promise.all(pulling)
    for (const node of [first, second]) await kubeletPull(node, name)
    await eventually(async () => /no problems/.test((await pageNow()).headline), waits)
  })

  it('state that the totals omit a removed node, also once the cluster has forgotten it', async () => {
    const name = await push('removed', 4)
    for (const node of [first, second]) await kubeletPull(node, name)
    await first.starling.stop()
    await eventually(async () => /^saved: .*\n.* are not included/m.test(await status()), waits)
    for (const { starling } of [viewer, second]) await starling.stop()
    for (const { starling } of [viewer, second]) await starling.start(waits.timeoutMs)
    const text = await eventually(async () => /^nodes: +2 healthy/m.exec(await status())?.input, waits)
    assert.match(text, /^saved: .*\n.* are not included/m)
    await eventually(async () => /2 nodes.*The totals exclude/.test((await pageNow()).headline), waits)
    await keepPicture('removed')
  })
})
