import { Readable } from 'node:stream'
import type { TestContext } from 'node:test'
import { type Digest, isDigest } from '../../lib/base/core/digest.ts'
import { type MirrorAnswer, MirrorClient, type MirrorRequest } from '../../lib/images/copies/mirror-client.ts'
import type { TestImage } from './oci-image.ts'

/**
 * Replaces the local mirror for one test. It serves the blobs of `image`, and resolves every tag to its root.
 * @returns the downloaded digests, which grow with each request
 */
export function fakeMirror(t: TestContext, image: TestImage | undefined): readonly Digest[] {
  const downloaded: Digest[] = []
  async function ask({ path, method }: MirrorRequest): Promise<MirrorAnswer> {
    const reference = path.replace(/^.*\/|\?.*$/g, '')
    const blob = image?.blobs.get(isDigest(reference) ? reference : image.root.digest)
    if (blob === undefined) return { ok: false, status: 404, reason: 'not served' }
    const { digest, size } = blob.descriptor
    if (method === 'GET') downloaded.push(digest)
    const headers = { 'docker-content-digest': digest, 'content-length': String(size) }
    return { ok: true, headers, body: Readable.from(blob.bytes()) }
  }
  t.mock.method(MirrorClient, 'open', async () => ({ ask, [Symbol.dispose]() {} }))
  return downloaded
}
