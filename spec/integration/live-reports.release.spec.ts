// One page stays open while pulls, the registry and the nodes change. `status` and `explain` must agree with it.

import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, afterEach, before, describe, it } from 'node:test'
import type { ClusterHealthView, ExplainView } from '../../lib/base/core/activity-view.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { forwardPage } from '../../lib/node/ops/page/forward.ts'
import { Browser } from '../support/browser.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { eventually } from '../support/eventually.ts'
import { managedHosts } from '../support/installed.ts'
import { buildImage } from '../support/oci-image.ts'
import { skipWithout } from '../support/requirements.ts'
import {
  type Lab,
  type LabNode,
  registry,
  skipLab,
  startLab,
  waitHolders,
  waitStore,
} from './containerd-lab.ts'
import { kubeletPull } from './cri-rollout.ts'

const mebibyte = 2 ** 20
const waits = { timeoutMs: 90_000, intervalMs: 250 }
/** Containerd writes a mebibyte well within the time after which a download counts as waiting. */
const slowRate = mebibyte / 4
const pictures = join(import.meta.dirname, '../../.tmp/live-reports')

describe('the reports of a changing cluster', { skip: skipLab || skipWithout('chromium') }, () => {
  const undo = new AsyncDisposableStack()
  let lab: Lab
  let browser: Browser
  /** It serves the page, and pulls nothing. */
  let viewer: ClusterNode
  let puller: LabNode

  const textOf = async (selector: string) =>
    (await browser.evaluate<string>(`document.querySelector('${selector}').innerText`)).replaceAll(
      /\s+/g,
      ' ',
    )

  /** Waits until a part of the page matches, and returns the complete page at that time. */
  async function shows(selector: string, pattern: RegExp): Promise<string> {
    await eventually(async () => assert.match(await textOf(selector), pattern) ?? true, waits)
    return textOf('body')
  }

  const percent = async () => Number(/(\d+) % of/.exec(await textOf('#pulls'))?.[1] ?? 0)
  const reaches = (least: number) =>
    eventually(async () => (await percent()) >= least, { ...waits, what: `a pull at ${least} %` })
  const status = async () => (await viewer.cli('status', '--cluster')).stdout
  const statusShows = (pattern: RegExp) => eventually(async () => pattern.exec(await status())?.input, waits)
  const explain = async (name: string, node = puller.starling) =>
    JSON.parse((await node.cli('explain', name, '--output=json')).stdout) as ExplainView
  const registryBytes = async () => (await viewer.ops<ClusterHealthView>('cluster')).traffic.registryBytes
  const keepPicture = async (name: string) =>
    writeFile(join(pictures, `${name}.png`), await browser.picture(true))

  async function push(name: string, sizeBytes = 12 * mebibyte): Promise<string> {
    await lab.push(
      `team/${name}:1`,
      await buildImage({ seed: name, layers: [{ sizeBytes, gzip: 'stored' }] }),
    )
    return `${registry}/team/${name}:1`
  }

  /** Resolves to the error of a pull, or to undefined. */
  const pull = (name: string) => kubeletPull(puller, name).catch((error: unknown) => error)

  async function finish(pulling: Promise<unknown>): Promise<void> {
    lab.proxy.setRate(Number.POSITIVE_INFINITY)
    assert.equal(await pulling, undefined)
    await shows('#pulls', /No pulls in progress/)
    await shows('#headline', /no problems/)
  }

  before(async () => {
    await mkdir(pictures, { recursive: true })
    const configure = (config: object) => ({ ...config, ...managedHosts })
    lab = undo.use(await startLab({ cri: true, registryKind: 'token', configure }))
    ;[viewer, puller] = [lab.node(0).starling, lab.node(1)]
    const page = undo.adopt(await forwardPage(viewer.opsSocket, 0), (one) => one.stop())
    browser = undo.use(await Browser.start())
    await browser.look({ width: 1280, height: 900 })
    await browser.open(page.url)
    await shows('#headline', /3 nodes, no problems/)
  })
  afterEach(() => {
    lab.admit(puller)
    lab.proxy.release()
    lab.proxy.setRate(Number.POSITIVE_INFINITY)
  })
  after(() => undo.disposeAsync())

  it('show the progress of a pull on a node that has started before its containerd', async () => {
    const { starling, containerd } = puller
    await starling.stop()
    await containerd.stop()
    starling.launch()
    // The page's requests reach the node too, but at no certain time.
    const isSharing = async () => (await starling.ops<StatusView>('status')).members.alive === 3
    await eventually(async () => (await isSharing()) && starling.ops('pulls'), waits)
    await containerd.restart()
    await waitStore(starling)
    await starling.waitReady()
    lab.proxy.setRate(2 * slowRate)
    const pulling = pull(await push('early'))
    await reaches(25)
    await finish(pulling)
  })

  it('name an outage that interrupts a download, count its bytes, and drop the failure during the retry', async () => {
    const [name, before] = [await push('interrupted'), await registryBytes()]
    lab.proxy.setRate(2 * slowRate)
    const pulling = pull(name)
    await reaches(25)
    await lab.answerWith(puller, 503)
    assert.ok(await pulling)
    const page = await shows('#headline', /1 registry is down\. 1 image cannot be pulled/)
    await keepPicture('outage')
    for (const text of [page, await statusShows(/1 registry is down\. 1 image cannot be pulled/)])
      assert.doesNotMatch(text, /push the image/i)
    await shows('#pulls', /No pulls in progress/)
    assert.partialDeepStrictEqual((await explain(name)).steps, [{ step: 'fallback', code: 'unreachable' }])
    assert.ok((await registryBytes()) - before >= 3 * mebibyte)

    lab.admit(puller)
    await shows('#attention', /the last attempt was during an outage/)
    lab.proxy.setRate(slowRate)
    const retry = pull(name)
    await reaches(1)
    const { problemDetails } = await puller.starling.ops<StatusView>('status')
    assert.deepEqual(problemDetails, [])
    assert.match(await shows('#headline', /no problems/), /% of 12 MiB/)
    await keepPicture('retry')
    assert.doesNotMatch(await status(), /cannot be pulled/)
    await finish(retry)
    await eventually(async () => (await registryBytes()) - before >= 15 * mebibyte, waits)
  })

  it('list a pull that waits for a registry that hangs, and its download once the registry responds', async () => {
    const name = await push('waiting')
    lab.proxy.hold()
    const pulling = pull(name)
    await shows('#pulls', /team\/waiting:1.*waiting for the registry/)
    const incident = /1 registry is (stalled|down)\. Pulls of 1 image are waiting/
    await shows('#headline', incident)
    await keepPicture('waiting')
    assert.match(await textOf('#upstreams'), /stalled|down/)
    assert.ok((await statusShows(incident)).includes(name))
    assert.notEqual((await explain(name)).steps.find(({ step }) => step === 'fallback')?.state, 'good')

    await shows('#headline', /1 image cannot be pulled/)
    lab.proxy.setRate(slowRate)
    lab.proxy.release()
    // Containerd may still wait at its final host. Otherwise the kubelet retries.
    const resumed = pulling.then((error) => error && pull(name))
    await reaches(1)
    assert.match(await shows('#headline', /no problems/), /% of 12 MiB/)
    await finish(resumed)
  })

  it('list a download that stalls as waiting', async () => {
    const name = await push('stalled')
    lab.proxy.setRate(2 * slowRate)
    const pulling = pull(name)
    await reaches(10)
    lab.proxy.hold()
    await shows('#pulls', /% of 12 MiB\s+waiting for the registry/)
    await shows('#headline', /1 registry is stalled/)
    await keepPicture('stalled')
    await statusShows(/REGISTRY_STALLED/)
    lab.proxy.release()
    await finish(pulling)
  })

  it('list the images of a holder that has stopped, also after a restart of the node that serves the page', async () => {
    const name = await push('lost', 1000)
    assert.equal(await pull(name), undefined)
    for (const { starling } of lab.nodes) await waitHolders(starling, name, [puller.starling.name])
    await puller.starling.stop()
    const lost = /\d+ images? ha\w+ no live holder/
    async function assertLost(): Promise<void> {
      await shows('#headline', new RegExp(`2 nodes are up\\. ${lost.source}`))
      await shows('#attention', lost)
      await shows('#images', /team\/lost:1/)
      assert.doesNotMatch(await statusShows(lost), /none reported|^cluster: +healthy/m)
      assert.equal((await explain(name, viewer)).digest, null)
    }
    await assertLost()
    await viewer.stop()
    await shows('#headline', /No current data/)
    await viewer.start()
    await assertLost()
    await keepPicture('lost')
    await puller.starling.start()
    await shows('#headline', /3 nodes, no problems/)
  })
})
