import assert from 'node:assert/strict'
import { it } from 'node:test'
import { isPageType, mediaTypes } from '../../../lib/base/core/media-types.ts'

it('takes every type of no vendor for a page', () => {
  const pages = ['text/html; charset=utf-8', 'application/json', 'Application/Octet-Stream, */*', 'image/png']
  const others = [
    '',
    '*/*',
    `${mediaTypes.ociIndex}, */*`,
    'application/vnd.docker.image.rootfs.diff.tar.gzip',
  ]
  assert.deepEqual([...pages, ...others].filter(isPageType), pages)
})
