import { promisify } from 'node:util'
import { gzip } from 'node:zlib'
import { pack } from 'tar-stream'
import type { BundleFile } from './collect.ts'

/** Returns a .tar.gz archive with all files under the directory `folder`. */
export async function archiveOf(
  folder: string,
  files: readonly BundleFile[],
  mtime: Date,
): Promise<Uint8Array> {
  const archive = pack()
  for (const { name, text } of files)
    archive.entry({ name: `${folder}/${name}`, mode: 0o600, mtime }, Buffer.from(text))
  archive.finalize()
  const chunks = await Array.fromAsync(archive)
  return promisify(gzip)(Buffer.concat(chunks))
}
