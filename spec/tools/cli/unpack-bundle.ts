import { readFile } from 'node:fs/promises'
import { gunzipSync } from 'node:zlib'
import { extract } from 'tar-stream'

/** Returns the files of a support bundle, keyed by path relative to its top directory. */
export async function unpackBundle(path: string): Promise<Map<string, string>> {
  const files = new Map<string, string>()
  const archive = extract()
  archive.end(gunzipSync(await readFile(path)))
  for await (const entry of archive) {
    const chunks = await Array.fromAsync(entry as AsyncIterable<Buffer>)
    files.set(entry.header.name.replace(/^[^/]*\//, ''), Buffer.concat(chunks).toString('utf8'))
  }
  return files
}
