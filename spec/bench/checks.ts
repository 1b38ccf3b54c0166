import { createHash } from 'node:crypto'
import type { Digest } from '../../lib/base/core/digest.ts'
import {
  type LocalMap,
  LocalMapBuilder,
  validPrefixLength,
} from '../../lib/mirror/registry/integrity/local-map.ts'
import { PieceCheck } from '../../lib/mirror/registry/integrity/piece-check.ts'
import { startDigestCheck } from '../../lib/mirror/registry/transfer/transfer-check.ts'
import type { Benchmark } from './benchmark.ts'

const rounds = 5
const chunkSizeBytes = 64 * 2 ** 10
const none = new Uint8Array()

/** The CPU cost of verifying blobs, excluding the transfer. */
export const checks: Benchmark = {
  name: 'checks',
  title: 'CPU cost of blob verification',
  async run(log, { quick }) {
    const sizeBytes = (quick ? 8 : 64) * 2 ** 20
    const blob = createHash('shake256', { outputLength: sizeBytes }).update('checks').digest()
    const digest = `sha256:${createHash('sha256').update(blob).digest('hex')}` as Digest
    const chunks = (size: number, take: (chunk: Buffer) => void): void => {
      for (let at = 0; at < sizeBytes; at += size) take(blob.subarray(at, at + size))
    }
    const makeMap = (): LocalMap => {
      const maker = new LocalMapBuilder(digest, '')
      chunks(chunkSizeBytes, (chunk) => maker.update(chunk))
      const made = maker.finish()
      if (made === undefined) throw new Error('the chunk map could not be built')
      return made
    }
    const local = makeMap()
    const { map } = local
    if (map === undefined) throw new Error('the local map has no chunk map for peers')
    const body = { sizeBytes, start: 0, end: sizeBytes - 1 }
    /** A range from the second piece to the end, which is verified piece by piece. */
    const part = { sizeBytes, start: 2 ** 20, end: sizeBytes - 1 }
    const pieces = (checked: typeof body): void => {
      const check = new PieceCheck(checked, map, { before: none, after: none })
      const pass = (chunk: Buffer): void => {
        if (check.pass(chunk).wrong !== undefined) throw new Error('valid data failed verification')
      }
      for (let at = checked.start; at < sizeBytes; at += chunkSizeBytes) {
        pass(blob.subarray(at, at + chunkSizeBytes))
      }
    }
    const cases: [string, () => void][] = [
      ['one pass of SHA-256', () => void hashOnce(chunks)],
      ['holder: verify block checksums', () => void validPrefixLength(local, 0, blob)],
      ['holder: build a chunk map (once per blob)', () => void makeMap()],
      [
        'requester: verify by digest',
        () => {
          const check = startDigestCheck({ digest, body })
          chunks(chunkSizeBytes, (chunk) => void check.pass(chunk))
          if (check.finish().wrong !== undefined) throw new Error('valid data failed verification')
        },
      ],
      ['requester: verify a complete blob by chunk map', () => pieces(body)],
      ['requester: verify a range by chunk map', () => pieces(part)],
    ]
    const figures = cases.map(([name, action]) => {
      const seconds = medianCpuSeconds(action) / (sizeBytes / 1e9)
      log(`${name}: ${seconds.toFixed(2)} CPU-s/GB`)
      return [name, seconds] as const
    })
    const pass = figures[0]?.[1] ?? 1
    return {
      columns: ['operation', 'CPU-s/GB', '÷ one pass of SHA-256'],
      rows: figures.map(([name, seconds]) => [
        name,
        Number(seconds.toFixed(2)),
        Number((seconds / pass).toFixed(2)),
      ]),
      notes: [
        `Median of ${rounds} rounds over ${sizeBytes / 2 ** 20} MiB after one warm-up round; user and system time of the process, one thread.`,
      ],
    }
  },
}

function hashOnce(chunks: (size: number, take: (chunk: Buffer) => void) => void): string {
  const hash = createHash('sha256')
  chunks(chunkSizeBytes, (chunk) => hash.update(chunk))
  return hash.digest('hex')
}

function medianCpuSeconds(action: () => void): number {
  const figures: number[] = []
  for (let round = 0; round <= rounds; round += 1) {
    const before = process.cpuUsage()
    action()
    const { user, system } = process.cpuUsage(before)
    if (round > 0) figures.push((user + system) / 1e6)
  }
  return figures.sort((a, b) => a - b)[Math.floor(rounds / 2)] as number
}
