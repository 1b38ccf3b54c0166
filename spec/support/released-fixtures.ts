import assert from 'node:assert/strict'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { projectDir } from './project.ts'
import { tempFolder } from './temp-folder.ts'

/** Bytes that a release wrote, and the value that they encode. */
interface Written {
  readonly bytes: Uint8Array
  readonly value: unknown
}

/** How this version reads and writes one kind of fixture. Values have the product's own types. */
export interface Format<T = never> {
  readonly read?: (bytes: Uint8Array) => unknown
  /** Data that is signed, hashed or compared must be reproduced byte for byte. */
  readonly write?: (value: T) => Uint8Array | string | Promise<Uint8Array | string>
}

const releasedDir = join(projectDir, 'fixtures', 'released')

/** The releases that have this fixture file. */
export function releasesWith(file: string): string[] {
  const found = readdirSync(releasedDir).filter((release) =>
    existsSync(join(releasedDir, release, `${file}.json`)),
  )
  assert.notEqual(found.length, 0, `no release has ${file}.json`)
  return found
}

/** Reads a fixture file of a release. `{ "hex": … }` stands for bytes. */
export function readReleased<T>(release: string, file: string): T {
  return JSON.parse(readFileSync(join(releasedDir, release, `${file}.json`), 'utf8'), (_key, value) =>
    typeof value?.hex === 'string' ? new Uint8Array(Buffer.from(value.hex, 'hex')) : value,
  )
}

/** A release's fixtures of one kind. */
export function writtenBy(release: string, file: string, kind: string): Written[] {
  type Case = { readonly bytes?: string; readonly text?: string; readonly value: unknown }
  const cases = readReleased<Record<string, Case[]>>(release, file)[kind] ?? []
  return cases.map(({ bytes, text = '', value }) => ({
    bytes: new Uint8Array(bytes === undefined ? Buffer.from(text) : Buffer.from(bytes, 'hex')),
    value,
  }))
}

/** Runs `read` on a temporary data directory that contains one file. */
export async function withFile<T>(
  name: string,
  bytes: Uint8Array,
  read: (dir: string) => Promise<T>,
): Promise<T> {
  await using dir = await tempFolder()
  await writeFile(join(dir.path, name), bytes)
  return read(dir.path)
}

/** Normalizes a value, so that Buffers equal Uint8Arrays and undefined fields equal absent ones. */
function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return { hex: Buffer.from(value).toString('hex') }
  if (Array.isArray(value)) return value.map(plain)
  if (value === null || typeof value !== 'object') return value
  const fields = Object.entries(value).filter(([, field]) => field !== undefined)
  return Object.fromEntries(fields.map(([name, field]) => [name, plain(field)]))
}

/**
 * Tests that this version decodes each release's data to the same values and, given `write`, encodes the same bytes.
 */
export function holdsReleased(file: string, formats: Readonly<Record<string, Format>>): void {
  for (const release of releasesWith(file)) {
    describe(`data written by ${release} (fixtures/released/${release}/${file}.json)`, () => {
      for (const kind of Object.keys(readReleased<object>(release, file))) {
        const format = formats[kind]
        it(`${kind} is compatible`, async () => {
          assert.ok(format, `no format for ${kind}`)
          const written = writtenBy(release, file, kind)
          assert.notEqual(written.length, 0)
          for (const { bytes, value } of written) {
            if (format.read !== undefined) assert.deepEqual(plain(await format.read(bytes)), plain(value))
            if (format.write === undefined) continue
            const now: Buffer = Buffer.from(await format.write(value as never))
            assert.equal(now.toString('hex'), Buffer.from(bytes).toString('hex'))
          }
        })
      }
    })
  }
}
