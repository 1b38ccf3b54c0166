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
  const feeding = (async () => {
    for (const { name, text } of files) {
      const bytes = Buffer.from(text)
      const done = Promise.withResolvers<void>()
      const header = { name: `${folder}/${name}`, size: bytes.length, mode: 0o600, mtime }
      const entry = archive.entry(header, (error) => (error ? done.reject(error) : done.resolve()))
      entry.write(bytes)
      entry.end()
      await done.promise
    }
    archive.finalize()
  })()
  const chunks = await Array.fromAsync(archive)
  await feeding
  return promisify(gzip)(Buffer.concat(chunks))
}
