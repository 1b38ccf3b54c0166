import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ImageView, PeerView } from '../../../lib/base/core/ops-view.ts'
import { createOpsServer, type OpsServer } from '../../../lib/node/ops/server.ts'
import { fakeNodeView } from '../../node/ops/fake-node-view.ts'
import { recordingLog } from '../../node/ops/recording-log.ts'
import { skipWithout } from '../../support/requirements.ts'
import { type TempFolder, tempFolder } from '../../support/temp-folder.ts'
import { onTerminal } from './on-terminal.ts'
import { runCli } from './run-cli.ts'

const count = 2500

/** Records the unpaginated list requests. */
const whole: string[] = []
let folder: TempFolder
let server: OpsServer
let socket = ''

before(async () => {
  folder = await tempFolder('long')
  socket = join(folder.path, 'ops.sock')
  const view = fakeNodeView()
  const [peer] = view.peers() as [PeerView]
  const [image] = view.images() as [ImageView]
  const peers = Array.from({ length: count }, (_, index) => ({
    ...peer,
    name: `node-${index}`,
    state: index === count - 1 ? ('dead' as const) : ('alive' as const),
  }))
  const images = Array.from({ length: count }, (_, index) => ({
    ...image,
    reference: `registry.test/app-${index}:1`,
    holdersCount: 40,
    wholeCount: index === count - 1 ? 1 : 30,
  }))
  server = createOpsServer({
    view: {
      ...view,
      peers: () => {
        whole.push('peers')
        return peers
      },
      images: () => {
        whole.push('images')
        return images
      },
      listPeers({ state, search = '', offset = 0, limit = count }) {
        const found = peers.filter((one) => one.state === (state ?? one.state) && one.name.includes(search))
        return { total: found.length, items: found.slice(offset, offset + limit) }
      },
      async listImages({ search = '', offset = 0, limit = count }) {
        const found = images.filter(({ reference }) => reference.includes(search))
        return { total: found.length, items: found.slice(offset, offset + limit) }
      },
    },
    socket,
    log: recordingLog(),
  })
  await server.start()
})
after(async () => {
  await server.stop()
  await folder[Symbol.asyncDispose]()
})

describe('with thousands of nodes and images', () => {
  it('a terminal shows one page, with unhealthy nodes first', { skip: skipWithout('script') }, async () => {
    const peers = await onTerminal(['peers', '--socket', socket], { NO_COLOR: '1' })
    assert.match(peers, /^NAME .*\r?\nnode-2499\* +dead/m)
    assert.match(peers, /and 1500 more; filter with --search/)
    const images = await onTerminal(['images', '--socket', socket], { NO_COLOR: '1' })
    assert.match(images, /and 1500 more; filter with --search/)
    assert.deepEqual(whole, [])
  })

  it('a pipe receives every page, with full holder counts', async () => {
    const { stdout } = await runCli('images', '--socket', socket)
    assert.equal(stdout.trim().split('\n').length, count + 1)
    assert.match(stdout, /^registry\.test\/app-2499:1 +\S+ +yes +40 +1 +node-1,node-2 and 38 more$/m)
    const lone = await runCli('images', '--replicas-below', '2', '--socket', socket)
    assert.equal(lone.stdout.trim().split('\n').length, 2)
    assert.deepEqual(whole, [])
  })

  it('--search filters the list, and completion matches by prefix', async () => {
    const found = await runCli('peers', '--search', 'node-249', '--socket', socket)
    assert.equal(found.stdout.trim().split('\n').length, 1 + 11)
    const line = `starling where --socket ${socket} registry.test/app-249`
    assert.equal((await runCli('complete', line)).stdout.trim().split('\n').length, 11)
    assert.deepEqual(whole, [])
  })

  it('JSON output is complete', async () => {
    for (const list of ['peers', 'images']) {
      const { stdout } = await runCli(list, '--output', 'json', '--socket', socket)
      assert.equal((JSON.parse(stdout) as unknown[]).length, count, list)
    }
  })
})
