import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { ArchiveImage } from '../../../lib/base/archive/write-archive.ts'
import { possiblyPrivate } from '../../../lib/images/export/private-images.ts'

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
