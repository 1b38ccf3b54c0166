import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { digestHex } from '../../lib/base/core/digest.ts'
import { systemErrorCode } from '../../lib/base/core/errors.ts'
import type { Descriptor } from '../support/oci-image.ts'
import type { Machine } from './testbed.ts'

export const blobPath = ({ containerd }: Machine, { digest }: Descriptor): string =>
  join(containerd.contentPath, 'blobs', 'sha256', digestHex(digest))

/**
 * Returns a function that reports how many bytes of a layer a machine has stored. It is synchronous and caches the
 * ingest directories, because a transfer lasts only a fraction of a second.
 */
export function watchLayer(machine: Machine, layer: Descriptor): () => number {
  const ingests = join(machine.containerd.contentPath, 'ingest')
  const refs = new Map<string, string>()
  const holdsLayer = (name: string) => {
    const ref = refs.get(name) || readFileSync(join(ingests, name, 'ref'), 'utf8')
    refs.set(name, ref)
    return ref.endsWith(layer.digest)
  }
  return () => {
    try {
      const name = readdirSync(ingests).find(holdsLayer)
      if (name !== undefined) return statSync(join(ingests, name, 'data')).size
    } catch (error) {
      if (systemErrorCode(error) !== 'ENOENT') throw error
    }
    return existsSync(blobPath(machine, layer)) ? layer.size : 0
  }
}
