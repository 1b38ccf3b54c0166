import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { ArchiveImage } from '../../../lib/base/archive/write-archive.ts'
import { possiblyPrivate, withPublicNetwork } from '../../../lib/images/export/private-images.ts'

const image = { name: 'r.test/app:1', root: { digest: 'sha256:a' } } as ArchiveImage
const row = (reason?: string) => ({
  registry: 'r.test',
  repository: 'app',
  withoutRegistry: reason && { reason },
})
const warnings = (...items: object[]) =>
  possiblyPrivate([image], { listImages: async () => ({ items }) as never })

it('does not warn of an image that any pod can pull', async () => {
  assert.deepEqual(await warnings(row('private'), row('public')), [])
})

it('warns of an image that is open only in an outage, or under another name', async () => {
  const closed = [
    undefined,
    'private',
    'unverified',
    'import-not-shared',
    'namespaces',
    'public-during-outage',
  ].map(row)
  const elsewhere = [
    { ...row('public'), registry: 'other.test' },
    { ...row('public'), repository: 'other' },
  ]
  assert.deepEqual(await warnings(...closed, ...elsewhere), [image.name])
})

it('warns of every image if the node does not respond', async () => {
  assert.deepEqual(
    await possiblyPrivate([image], { listImages: () => Promise.reject(new Error('stopped')) }),
    [image.name],
  )
})

it('adds only the public images of the network, and keeps a private one that was requested', async () => {
  const requested = { ...image, name: 'r.test/requested:1' }
  const found = { images: [requested], network: [{ ...image, name: 'r.test/closed:1' }, image] }
  assert.deepEqual(
    await withPublicNetwork(found, { listImages: async () => ({ items: [row('public')] }) as never }),
    {
      images: [requested, image],
      withheld: ['r.test/closed:1'],
    },
  )
})
