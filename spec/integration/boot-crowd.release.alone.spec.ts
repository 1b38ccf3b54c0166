// Runs alone: the serving node has 4.5 s for its decision, of which its peers need 2 s to confirm a silence.
// A hundred pulls come through one boot entry together, while the registry serves none of them.

import assert from 'node:assert/strict'
import { Agent } from 'node:https'
import { after, before, describe, it } from 'node:test'
import { createSecureContext } from 'node:tls'
import { bootPath } from '../../lib/base/core/boot-entry.ts'
import { forEachBounded } from '../../lib/base/core/bounded.ts'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import { askBootEntry } from '../support/boot-entry.ts'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { eventually } from '../support/eventually.ts'
import { type BootLab, bootPort, startBootLab, waiting } from './boot-lab.ts'
import { registry, skipLab } from './containerd-lab.ts'

type Image = Awaited<ReturnType<BootLab['hold']>>

const crowdSize = 100

describe('a crowd at the boot entry', { skip: skipLab || skipWithoutNamespaces() }, () => {
  let boot: BootLab
  const images: Image[] = []
  before(async () => {
    boot = await startBootLab(1)
    await forEachBounded(Array(crowdSize).keys(), 4, async () => {
      images.push(await boot.hold('open', [1000]))
    })
    const isPublic = ({ withoutRegistry }: ImageView) => withoutRegistry?.reason === 'public'
    const publicImages = async () => (await boot.serving.starling.ops<ImageView[]>('images')).filter(isPublic)
    await eventually(async () => (await publicImages()).length === crowdSize, {
      ...waiting,
      intervalMs: 1000,
    })
  })
  after(() => boot?.[Symbol.asyncDispose]())

  /** Sends containerd's requests on one connection for each pull, and returns their statuses. */
  async function pullAll(crowd: readonly Image[]): Promise<string[]> {
    const { caPem: ca, certPem: cert, keyPem: key } = boot.keys.full
    const secureContext = createSecureContext({ ca, cert, key })
    const endpoint = { host: boot.serving.starling.address, port: bootPort }
    async function pull({ repository, root, config, layers }: Image) {
      const agent = new Agent({ keepAlive: true, secureContext })
      const blobs = [config, ...layers].map(({ digest }) => `blobs/${digest}`)
      const statuses = new Set<number | undefined>()
      for (const [index, path] of ['manifests/1', `manifests/${root.digest}`, ...blobs].entries()) {
        const url = `${bootPath}/${repository}/${path}?ns=${registry}`
        const response = await askBootEntry(endpoint, boot.keys.full, url, {
          agent,
          method: index === 0 ? 'HEAD' : 'GET',
        })
        await response.toArray()
        statuses.add(response.statusCode)
      }
      agent.destroy()
      return [...statuses].join(' ')
    }
    return Promise.all(crowd.map(pull))
  }

  // The nodes remember a limit, so it comes last.
  for (const fault of [503, 'silence', 429] as const)
    for (const tags of [1, crowdSize])
      it(`gets ${tags} held tags during a ${fault}`, async (t) => {
        const end = Promise.withResolvers<undefined>()
        t.after(() => end.resolve(undefined))
        let requests = 0
        using _ = boot.respondWith(async (path) => {
          if (path.endsWith('/manifests/1')) requests++
          return fault === 'silence' ? end.promise : fault
        })
        const startedMs = performance.now()
        const outcomes = await pullAll(images.map((_, index) => images[index % tags] as Image))
        t.diagnostic(`${requests} requests for tags, ${Math.round(performance.now() - startedMs)} ms`)
        assert.deepEqual(new Set(outcomes), new Set(['200']))
      })
})
