// Runs alone: Chromium aborts requests with ERR_NETWORK_CHANGED when another file adds or removes a network interface.

import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ImageView, NodeView, PeerView } from '../../lib/base/core/ops-view.ts'
import { problem } from '../../lib/base/core/problems.ts'
import { forwardPage } from '../../lib/node/ops/page/forward.ts'
import { createOpsServer } from '../../lib/node/ops/server.ts'
import { fakeNodeView } from '../node/ops/fake-node-view.ts'
import { recordingLog } from '../node/ops/recording-log.ts'
import { Browser } from '../support/browser.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { unchecked, withCluster } from '../support/cluster.ts'
import { eventually } from '../support/eventually.ts'
import { clusterWith, fakeOutage, loadWith } from '../support/fake-outage.ts'
import { buildImage } from '../support/oci-image.ts'
import { skipWithout } from '../support/requirements.ts'
import { tempFolder } from '../support/temp-folder.ts'

const wide = { width: 1280, height: 900 }
const phone = { width: 360, height: 740 }
const axeFile = createRequire(import.meta.url).resolve('axe-core/axe.min.js')

const textOf = (id: string) => `document.getElementById('${id}').innerText`
const says = (id: string, part: string) => `${textOf(id)}.includes(${JSON.stringify(part)})`

const ask = (text: string) =>
  `document.getElementById('find-query').value = '${text}'; document.getElementById('find').requestSubmit()`
const longName = `platform/${'opentelemetrycollector'.repeat(4)}:1`
/** The cells that end beyond the screen, or that other columns have squeezed. */
const hiddenCells = `[...document.querySelectorAll('.images td, .upstreams td')].filter((cell) => {
  const { right, width } = cell.getBoundingClientRect()
  return right > innerWidth || (width > 0 && width < innerWidth / 2)
}).map((cell) => cell.innerText)`

/** Serious accessibility violations that axe-core finds. */
async function barriers(browser: Browser): Promise<string[]> {
  await browser.evaluate(`${await readFile(axeFile, 'utf8')}; undefined`)
  return await browser.evaluate<string[]>(`axe.run().then(({ violations }) => violations
    .filter(({ impact }) => impact === 'serious' || impact === 'critical')
    .map(({ id, nodes }) => id + ': ' + nodes.map(({ html }) => html).join(' ')))`)
}

describe('the dashboard in a browser', { skip: skipWithout('chromium') }, () => {
  let browser: Browser
  before(async () => {
    browser = await Browser.start()
  })
  after(() => browser[Symbol.asyncDispose]())

  it('follows changes in the cluster, and reports when its node stops responding', async () => {
    await withCluster({ settings: unchecked, nodes: 3 }, async (cluster) => {
      const [holder, dying, seen] = [cluster.node(0), cluster.node(1), cluster.node(2)]
      const page = await forwardPage(seen.opsSocket, 0)
      try {
        await browser.look(wide)
        await browser.open(page.url)
        await browser.until(says('headline', '3\u00a0nodes'), 'the headline counts the nodes')
        await browser.until(says('live', `live from ${seen.name}`), 'the page names its node')
        assert.equal(await browser.evaluate('location.search'), '', 'the token has left the address')

        await putImage(holder, 'registry.test/team/app:1.0', await buildImage({ seed: 'page', layers: [] }))
        await browser.until(says('images', 'team/app:1.0'), 'a new image appears by itself')
        assert.ok(await browser.evaluate(says('images', `only on ${holder.name}`)))

        await browser.until(says('images', '\tyes\t'), 'the row answers for an outage')
        await browser.evaluate(`document.querySelector('[data-find]').focus()`)
        await browser.press('Enter')
        await browser.until(says('answer', holder.name), 'the keyboard asks where the image is')
        assert.ok(await browser.evaluate(says('answer', 'Starts in an outage: yes')))

        await putImage(dying, `registry.test/${longName}`, await buildImage({ seed: 'lost', layers: [] }))
        await browser.until(says('images-note', '2 with a single copy'), 'the second image')

        await writeFile(holder.registriesFile, 'mirrors: [')
        await dying.kill()
        await browser.until(says('headline', '2 of 3\u00a0nodes are up'), 'the headline misses a dead node')
        assert.ok(await browser.evaluate(says('attention', dying.name)))
        await browser.until(says('images-note', '1 without a live holder'), 'its image stays listed')
        assert.ok(await browser.evaluate(says('answer-age', 'the cluster has changed')))
        await browser.evaluate(ask(longName))
        await browser.until(says('answer', 'Starts in an outage: no'), 'Explain takes the name of the row')
        await browser.until(says('attention', 'CONFIG_REJECTED'), "the page lists a peer's problem", 30_000)
        const healthy = `[...document.querySelectorAll('.tile.good b')].map((name) => name.innerText).join()`
        await browser.until(`${healthy} === '${seen.name}'`, 'only the healthy node is green', 30_000)

        const ground = () => browser.evaluate('getComputedStyle(document.body).backgroundColor')
        const light = await ground()
        assert.deepEqual(await barriers(browser), [], 'light')
        await browser.look({ ...wide, dark: true })
        assert.notEqual(await ground(), light)
        assert.deepEqual(await barriers(browser), [], 'dark')
        await browser.look(phone)
        assert.equal(await browser.evaluate('document.documentElement.scrollWidth'), phone.width)
        assert.deepEqual(await browser.evaluate(hiddenCells), [])
        assert.deepEqual(browser.problems, [])
        const { origin } = new URL(page.url)
        assert.deepEqual(
          browser.requests.filter((url) => new URL(url).origin !== origin),
          [],
        )

        await seen.stop()
        await browser.until(says('lost', `${seen.name} has not responded since`), 'the page misses its node')
        assert.ok(await browser.evaluate(says('headline', 'No current data')))
        assert.equal(await browser.evaluate(says('headline', 'lists no registry')), false)
        await seen.start()
        await browser.until(says('live', 'live from'), 'the page goes on with its node')
        await page.stop()
        await browser.until(says('lost', 'dashboard command'), 'the page misses the command')
        assert.match(await browser.evaluate<string>('document.title'), /^No current data/)
      } finally {
        await page.stop()
      }
    })
  })

  it('shows three outages, their failing images and the fixes on one screen, below a headline of two lines', async () => {
    const view = fakeNodeView()
    let cluster = fakeOutage(3, 0)
    const status = () => ({
      ...view.status(),
      members: { ...view.status().members, alive: cluster.nodes.length },
    })
    await using folder = await tempFolder('page')
    const socket = join(folder.path, 'ops.sock')
    const changes = { status, cluster: async () => cluster }
    const server = createOpsServer({ view: fakeNodeView(changes), socket, log: recordingLog() })
    await server.start()
    const box = (id: string) => `document.getElementById('${id}').getBoundingClientRect()`
    const lines = `Math.round(${box('headline')}.height / parseFloat(getComputedStyle(document.querySelector('h1')).lineHeight))`
    const page = await forwardPage(socket, 0)
    try {
      let { url } = page
      for (const [nodes, images] of [3, 50].flatMap((nodes) =>
        [0, 1, 20].map((images) => [nodes, images] as const),
      )) {
        const what = `${nodes} nodes and ${images} images`
        cluster = fakeOutage(nodes, images)
        await browser.look({ width: 1280, height: 800 })
        await browser.evaluate('document.body.replaceChildren()')
        await browser.open(url)
        url = new URL('/', url).href
        await browser.until(`document.querySelectorAll('#attention > li').length === 3`, what)
        assert.equal(await browser.evaluate(lines), 2, what)
        assert.ok((await browser.evaluate<number>(`${box('attention')}.bottom`)) <= 800, what)
        await browser.look(phone)
        assert.equal(await browser.evaluate('document.documentElement.scrollWidth'), phone.width, what)
      }
      assert.deepEqual(await barriers(browser), [])

      const shown = await browser.evaluate<string>(
        `document.querySelector('#attention > li:last-child .images').innerText`,
      )
      await browser.evaluate(ask(shown))
      await browser.until(
        says('answer', `registry.eu-central-1.example.com/${shown}`),
        'Explain takes the name of a failing image',
      )
    } finally {
      await page.stop()
      await server.stop()
    }
  })

  it('shows only the explanation that was requested last, although an earlier one arrives later', async () => {
    const view = fakeNodeView()
    const [image] = view.images() as [ImageView]
    const [first, second] = [image.reference, image.reference.replace(/:3$/, ':4')]
    const listImages = async () => ({ total: 2, items: [image, { ...image, reference: second, tag: '4' }] })
    const released = Promise.withResolvers<void>()
    let isAsked = false
    async function explain(query: string) {
      if (query === first) {
        isAsked = true
        await released.promise
      }
      return view.explain(query)
    }
    await using folder = await tempFolder('page')
    const socket = join(folder.path, 'ops.sock')
    const server = createOpsServer({
      view: fakeNodeView({ explain, listImages }),
      socket,
      log: recordingLog(),
    })
    await server.start()
    const page = await forwardPage(socket, 0)
    try {
      await browser.evaluate('document.body.replaceChildren()')
      await browser.open(page.url)
      await browser.until(says('images', 'alpine'), 'the list')
      await browser.evaluate(
        `void (globalThis.slow = import('/page/explain.js').then(({ explain }) => explain('${first}')))`,
      )
      await eventually(() => isAsked)
      await browser.evaluate(`document.querySelector('[data-find="${second}"]').click()`)
      await browser.until(says('answer', second), 'the later result')
      released.resolve()
      await browser.evaluate('slow')
      assert.equal(await browser.evaluate(`document.querySelector('#answer h3').innerText`), second)
    } finally {
      released.resolve()
      await page.stop()
      await server.stop()
    }
  })

  it('escapes markup in names, and stays readable with thousands of nodes', async () => {
    const markup = '<img src=x onerror="document.title=1">'
    const view = fakeNodeView()
    const [peer] = view.peers() as [PeerView]
    const [image] = view.images() as [ImageView]
    const peers = Array.from({ length: 5000 }, (_, index) => ({
      ...peer,
      name: `node-${index}`,
      peerId: `peer-${index}`,
      zone: `rack-${index % 20}`,
      since: new Date().toISOString(),
      state: index === 4321 ? ('dead' as const) : ('alive' as const),
    }))
    const layer = { digest: `sha256:${'cd'.repeat(32)}`, sizeBytes: 100 }
    const pulls = [
      { node: 'node-0', bytes: 90, source: 'registry' as const, from: [] },
      { node: 'node-5', bytes: 40, source: 'peers' as const, from: ['node-0'] },
    ].map(({ node, ...progress }) => ({
      node,
      image: markup,
      bytes: progress.bytes,
      sizeBytes: 100,
      layers: [{ ...layer, ...progress }],
    }))
    await using folder = await tempFolder('page')
    const socket = join(folder.path, 'ops.sock')
    const withoutRegistry = { pullable: false, reason: 'import-not-shared', detail: markup } as const
    const images = [
      { ...image, withoutRegistry, reference: `docker.io/${markup}:1`, holders: [markup], whole: null },
    ]
    const reference = `registry.test/app@sha256:${'ab'.repeat(32)}`
    const prefetches = [
      { reference, workload: markup, state: 'unpacking', bytes: 25, sizeBytes: 100 } as const,
    ]
    const changes: Partial<NodeView> = {
      listPeers({ limit, state, search = '' }) {
        const found = peers.filter((one) => (state ?? one.state) === one.state && one.name.includes(search))
        return { total: found.length, items: found.slice(0, limit) }
      },
      listImages: async () => ({ total: 1, items: images }),
      pulls: async () => ({ pulls, omitted: 0 }),
      outage: async () => ({
        inUse: 3,
        ready: 1,
        unknown: 1,
        unreportedNodes: 2,
        bypassedNodes: ['node-7'],
        neededAtStartup: 0,
        notReady: [{ reference: markup, reason: 'private', fix: markup }],
      }),
      status: () => ({ ...view.status(), name: 'node-0', prefetches }),
      cluster: async () =>
        clusterWith([
          loadWith([
            problem('DISK_LOW', `${markup}; ${markup}`),
            { ...problem('PULL_FAILING', `a: ${markup}`, markup), images: [markup, `${markup}2`] },
          ]),
        ]),
    }
    const server = createOpsServer({ view: fakeNodeView(changes), socket, log: recordingLog() })
    await server.start()
    const page = await forwardPage(socket, 0)
    try {
      browser.problems.length = 0
      await browser.look(wide)
      await browser.open(page.url)
      await browser.until(says('images', markup), 'the name of the image')
      assert.ok(await browser.evaluate(says('images', 'import not shared')))
      assert.ok(await browser.evaluate(says('attention', markup)))
      assert.ok(await browser.evaluate(says('outage', markup)))
      assert.match(
        await browser.evaluate<string>(textOf('outage')),
        /node-7, where.*1\sis not examined.* 2\snodes/,
      )
      assert.equal(await browser.evaluate(`document.querySelectorAll('main img').length`), 0)
      assert.ok(await browser.evaluate(says('flock', 'node-4321')), 'the one that is missing has its name')
      assert.match(
        await browser.evaluate<string>(textOf('pulls')),
        /node-0\s+90\s%.*registry\s+node-5\s+40\s%.*node-0/s,
      )
      assert.match(await browser.evaluate<string>(textOf('pulls')), /app@sha256:(ab){6}\s+25\s%/)
      assert.equal(await browser.evaluate(says('pulls', 'cdcdcd')), false)
      await browser.evaluate(`document.querySelector('#pulls summary').click()`)
      await browser.until(says('pulls', 'cdcdcd'), 'a row opens to show its layers')
      assert.equal(await browser.evaluate(`document.querySelectorAll('#pulls .pull').length`), 2)
      const screens = (await browser.evaluate<number>('document.documentElement.scrollHeight')) / wide.height
      assert.ok(screens < 5, `the page has ${screens} screens`)
      await browser.evaluate(`{
        const filter = document.getElementById('flock-filter')
        filter.value = 'node-477'
        filter.dispatchEvent(new Event('input'))
      }`)
      await browser.until(says('flock', 'node-4777'), 'the node finds what the page does not have')
      assert.deepEqual(await barriers(browser), [])
      assert.deepEqual(browser.problems, [])
    } finally {
      await page.stop()
      await server.stop()
    }
  })
})
