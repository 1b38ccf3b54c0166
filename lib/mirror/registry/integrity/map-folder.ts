import { randomUUID } from 'node:crypto'
import { mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Digest, digestHex, isDigest } from '../../../base/core/digest.ts'
import { decodeLocalMap, encodeLocalMap, type LocalMap } from './local-map.ts'

/** Larger files cannot be valid maps and are ignored. */
const maxFileSizeBytes = 8 * 2 ** 20

/** Stores one map file per local blob, named after its digest. Writes are atomic. */
export class MapFolder {
  readonly #path: string

  constructor(path: string) {
    this.#path = path
  }

  /** Undefined if the file is missing or invalid. Never rejects. */
  async load(digest: Digest): Promise<LocalMap | undefined> {
    const file = join(this.#path, digestHex(digest))
    try {
      if ((await stat(file)).size > maxFileSizeBytes) return undefined
      return decodeLocalMap(await readFile(file), digest)
    } catch {
      return undefined
    }
  }

  /** Rejects with a system error where it can't be written. */
  async save(local: LocalMap): Promise<void> {
    const file = join(this.#path, digestHex(local.digest))
    const temporary = `${file}.${randomUUID()}`
    await mkdir(this.#path, { recursive: true, mode: 0o700 })
    try {
      await writeFile(temporary, encodeLocalMap(local), { flag: 'wx', mode: 0o600 })
      await rename(temporary, file)
    } catch (error) {
      await rm(temporary, { force: true }).catch(() => {})
      throw error
    }
  }

  /**
   * Removes the files of all blobs that `keep` rejects, so that the directory cannot outgrow the store.
   * @param sparedAfterMs files written after this time stay
   */
  async prune(keep: (digest: Digest) => boolean, sparedAfterMs = Number.POSITIVE_INFINITY): Promise<number> {
    const names = await readdir(this.#path).catch(() => [])
    let removed = 0
    for (const name of names) {
      const digest = `sha256:${name}`
      if (isDigest(digest) && keep(digest)) continue
      const file = join(this.#path, name)
      if (((await stat(file).catch(() => undefined))?.mtimeMs ?? 0) > sparedAfterMs) continue
      await rm(file, { force: true }).catch(() => {})
      removed++
    }
    return removed
  }
}
