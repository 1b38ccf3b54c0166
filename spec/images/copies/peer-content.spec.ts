import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { it } from 'node:test'
import { parseReference } from '../../../lib/base/core/reference.ts'
import type { MirrorAnswer, MirrorRequest } from '../../../lib/images/copies/mirror-client.ts'
import { peerContent, waitingForHolders } from '../../../lib/images/copies/peer-content.ts'
import { bytesBlob } from '../../support/oci-image.ts'

it('resumes a layer after the mirror has interrupted and declined it in favour of the registry', async () => {
  const bytes = Buffer.from('0123456789')
  const { digest, size } = (await bytesBlob('layer', bytes)).descriptor
  let declines = 2
  async function ask({ fromByte = 0 }: MirrorRequest): Promise<MirrorAnswer> {
    if (fromByte > 0 && declines-- > 0) return { ok: false, status: 404, reason: 'trial' }
    const body = Readable.from([bytes.subarray(fromByte, fromByte + 6)])
    return { ok: true, headers: { 'content-length': String(size - fromByte) }, body }
  }
  const data = peerContent(waitingForHolders({ ask }), parseReference('a.test/a:1')).read(
    'blobs',
    digest,
    size,
  )
  assert.deepEqual(Buffer.concat(await Array.fromAsync(data)), bytes)
})
