import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { after, before, describe, it } from 'node:test'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { mediaTypes } from '../../../lib/base/core/media-types.ts'
import type { ImageView } from '../../../lib/base/core/ops-view.ts'
import { embeddedMirrorLines } from '../../../lib/tools/check/embedded-check.ts'
import { type CertsLab, startCertsLab } from '../../adapters/hosts-toml/certs-lab.ts'
import { embeddedTable, startK3s } from '../../adapters/hosts-toml/k3s-model.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

const digest = fakeDigest('image')

function image(name: string, obstacle?: Partial<ImageView['withoutRegistry']>): ImageView {
  const [registry = '', repository = ''] = name.split('/')
  const withoutRegistry = {
    pullable: obstacle === undefined,
    reason: 'private',
    detail: '',
    ...obstacle,
  } as const
  return {
    reference: name,
    registry,
    repository,
    tag: '1',
    digest,
    local: true,
    holders: [],
    holdersCount: 0,
    whole: null,
    withoutRegistry,
  }
}

describe('starling check beside the embedded mirror', () => {
  const server = createServer((_, response) =>
    response.writeHead(200, { 'content-type': mediaTypes.ociIndex, 'docker-content-digest': digest }).end(),
  )
  let lab: CertsLab
  let certsDir: string
  before(async () => {
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const fallback = `server = "http://127.0.0.1:${(server.address() as AddressInfo).port}"\n`
    lab = await startCertsLab()
    certsDir = await lab.lay({})
    await startK3s(certsDir, {
      'up.test': fallback + embeddedTable(),
      'alone.test': embeddedTable(),
      'other.test': fallback,
    })
  })
  after(async () => {
    server.close().closeAllConnections()
    await lab[Symbol.asyncDispose]()
  })

  /** @param items undefined if the node is not running */
  async function needed(
    items: readonly ImageView[] | undefined,
    mirrors = '"*": ',
    settings = 'blockedRegistries: [alone.test]',
  ) {
    const lines = await embeddedMirrorLines(
      lab.configOf(certsDir, settings),
      parseRegistries(`mirrors: {${mirrors}}`, 'r'),
      {
        listImages: async () => ({ items: items ?? assert.fail(), total: items?.length ?? 0 }),
      },
    )
    assert.equal(lines[0]?.code, 'EMBEDDED_MIRROR_ON')
    return lines.flatMap(({ code, detail }) => (code === 'EMBEDDED_MIRROR_NEEDED' ? detail : []))
  }

  it('lists only the images that no other source would serve', async () => {
    const lost = [
      image('alone.test/rke2-runtime'),
      image('up.test/deleted', { upstream: 'missing' }),
      image('up.test/old-import', { upstream: 'unknown' }),
      image('alone.test/moving', { reason: 'tag-not-shared' }),
    ]
    const available = [
      image('up.test/rke2-runtime'),
      image('up.test/moving', { reason: 'tag-not-shared' }),
      image('alone.test/app'),
      image('other.test/deleted', { upstream: 'missing' }),
    ]
    const details = await needed([...available, ...lost])
    assert.deepEqual(
      details.map((detail) => detail.split(':')[0]),
      lost.map(({ reference }) => reference),
    )
  })

  it('shows a deleted image and its fix before many private ones', async () => {
    const refused = Array.from({ length: 60 }, (_, index) =>
      image(`up.test/${index}`, { upstream: 'refused' }),
    )
    const details = await needed([...refused, image('up.test/deleted', { upstream: 'missing', fix: 'FIX' })])
    assert.match(details[0] ?? '', /^up\.test\/deleted.*FIX$/)
    assert.match(details.at(-1) ?? '', /^11 /)
  })

  it('names a registry that only the embedded mirror shares', async () =>
    assert.match((await needed([], 'up.test: ')).join(), /alone\.test/))

  it('gives the setting that keeps a registry blocked, with the registries that it already has', async () =>
    assert.match(
      (await needed([], '"*": ', 'blockedRegistries: [z.test]')).join(),
      /blockedRegistries to \W+alone\.test\W+z\.test/,
    ))

  it('warns if the images cannot be listed', async () => assert.equal((await needed(undefined)).length, 1))
})
