/**
 * Containerd hands a stored blob of any namespace to every pull that names its digest. So a kept copy of a private image *masks* its
 * blobs: it appends random bytes, which gives each file a digest that no pod can know. A label has the real one.
 */
import { randomUUID } from 'node:crypto'
import type { MaskTable } from '../../../base/core/content-store.ts'
import { type Digest, digestHex, digestSizeBytes, isDigest } from '../../../base/core/digest.ts'
import { keptNamespace } from '../../../base/core/kept-image.ts'
import { sharedText } from '../../../base/core/shared-list.ts'
import type { ContainerdClient, ContentInfo } from './client.ts'

export const maskLabel = 'starling.io/kept-digest'
export const maskBytes = 32

/** The real digest, followed by the stored one. */
const slotBytes = 2 * digestSizeBytes
/** The limit of a listing. Memory is allocated only for the slots in use. */
const maxSlots = 500_000

/** The real digest and size, and the digest under which containerd has the file. */
export interface MaskedInfo extends ContentInfo {
  readonly storedAs: Digest
}

/** Returns undefined for an ordinary blob. */
export function unmask(
  namespace: string,
  { digest, sizeBytes, labels }: ContentInfo,
): MaskedInfo | undefined {
  const real = namespace === keptNamespace ? labels[maskLabel] : undefined
  if (real === undefined || !isDigest(real) || sizeBytes < maskBytes) return undefined
  return { digest: sharedText(real), sizeBytes: sizeBytes - maskBytes, labels, storedAs: digest }
}

/** Looks up blobs by their real digests. @throws StarlingError STORE_UNAVAILABLE */
export async function findMasked(
  client: ContainerdClient,
  digests: readonly Digest[],
): Promise<MaskedInfo[]> {
  if (digests.length === 0) return []
  const filters = digests.map((digest) => `labels."${maskLabel}"=="${digest}"`)
  const infos = await Array.fromAsync(client.contents(keptNamespace, filters))
  return infos.flatMap((info) => unmask(keptNamespace, info) ?? [])
}

/** Reads the table in any thread. */
export function storedDigest(table: MaskTable | undefined, digest: Digest): Digest | undefined {
  if (!table?.slots.byteLength) return undefined
  const slots = Buffer.from(table.slots, 0, table.slots.byteLength)
  const key = Buffer.from(digestHex(digest), 'hex')
  const at = slots.indexOf(key)
  if (at % slotBytes !== 0) return undefined
  const stored = slots.toString('hex', at + digestSizeBytes, at + slotBytes)
  // The main thread may have reused the slot meanwhile.
  return key.equals(slots.subarray(at, at + digestSizeBytes)) ? (`sha256:${stored}` as Digest) : undefined
}

/** The masked blobs that the store has seen. The threads that serve blobs share its table, so they need no call to containerd. */
export class MaskedBlobs {
  readonly table: MaskTable = {
    id: randomUUID(),
    slots: new SharedArrayBuffer(0, { maxByteLength: maxSlots * slotBytes }),
  }
  readonly #byReal = new Map<Digest, { readonly storedAs: Digest; readonly at: number }>()
  readonly #byStored = new Map<Digest, Digest>()
  readonly #free: number[] = []

  storedAs(digest: Digest): Digest | undefined {
    return this.#byReal.get(digest)?.storedAs
  }

  realDigest(storedAs: Digest): Digest | undefined {
    return this.#byStored.get(storedAs)
  }

  add({ digest, storedAs }: Pick<MaskedInfo, 'digest' | 'storedAs'>): void {
    if (this.storedAs(digest) === storedAs) return
    this.delete(digest)
    const { slots } = this.table
    const at = this.#free.pop() ?? slots.byteLength
    if (at === slots.maxByteLength) return
    if (at === slots.byteLength) slots.grow(at + slotBytes)
    const slot = Buffer.from(slots, at, slotBytes)
    // A reader that finds the key must find its value.
    slot.write(digestHex(storedAs), digestSizeBytes, 'hex')
    slot.write(digestHex(digest), 0, 'hex')
    this.#byReal.set(digest, { storedAs, at })
    this.#byStored.set(storedAs, digest)
  }

  delete(digest: Digest): void {
    const known = this.#byReal.get(digest)
    if (known === undefined) return
    Buffer.from(this.table.slots, known.at, slotBytes).fill(0)
    this.#free.push(known.at)
    this.#byReal.delete(digest)
    this.#byStored.delete(known.storedAs)
  }

  replace(all: readonly MaskedInfo[]): void {
    const current = new Set(all.map(({ digest }) => digest))
    for (const digest of this.#byReal.keys()) if (!current.has(digest)) this.delete(digest)
    for (const info of all) this.add(info)
  }
}
