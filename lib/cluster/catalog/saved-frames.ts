import { createHash } from 'node:crypto'
import { constants } from 'node:fs'
import { open } from 'node:fs/promises'
import { ignoreMissing, StarlingError } from '../../base/core/errors.ts'
import { replaceFile } from '../../base/system/replace-file.ts'

/** Maximum file size, for both writing and reading. */
const maxSavedBytes = 64 * 2 ** 20
/** The catalog protocol's frame limit, plus headroom. */
const maxFrameBytes = 2 ** 17
const lengthBytes = 4
const checksumBytes = 32
const gatheredBytes = 2 ** 18

/**
 * Atomically replaces a file with length-prefixed frames (4 bytes, big-endian) followed by their SHA-256. Frames beyond
 * the size limit are dropped.
 * @returns the number of bytes written
 * @throws any file system error, leaving the old file intact
 */
export async function writeSavedFrames(path: string, frames: AsyncIterable<Uint8Array>): Promise<number> {
  let written = 0
  async function* content(): AsyncGenerator<Uint8Array> {
    const checksum = createHash('sha256')
    for await (const bytes of gather(frames)) {
      checksum.update(bytes)
      written += bytes.length
      yield bytes
    }
    written += checksumBytes
    yield checksum.digest()
  }
  await replaceFile(path, content())
  return written
}

/** Batches length-prefixed frames to reduce the number of writes. */
async function* gather(frames: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let gathered: Uint8Array[] = []
  let [size, total] = [0, 0]
  for await (const frame of frames) {
    const frameSize = lengthBytes + frame.length
    if (total + frameSize > maxSavedBytes - checksumBytes) break
    const length = Buffer.alloc(lengthBytes)
    length.writeUInt32BE(frame.length)
    gathered.push(length, frame)
    size += frameSize
    total += frameSize
    if (size < gatheredBytes) continue
    yield Buffer.concat(gathered)
    gathered = []
    size = 0
  }
  yield Buffer.concat(gathered)
}

/**
 * Verifies a file and returns its frames. A missing file has no frames.
 * @throws StarlingError WIRE_MALFORMED if the file is corrupt, too large or not a regular file
 */
export async function readSavedFrames(path: string): Promise<readonly Uint8Array[]> {
  // Without O_NONBLOCK opening a named pipe would wait for its writer for ever.
  await using file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK).catch(ignoreMissing)
  if (file === undefined) return []
  const status = await file.stat()
  if (!status.isFile()) throw damaged('not a regular file')
  if (status.size > maxSavedBytes) throw damaged(`the file is too large (${status.size} bytes)`)
  return framesOf(await file.readFile())
}

function framesOf(bytes: Buffer): Uint8Array[] {
  const end = bytes.length - checksumBytes
  if (end < 0) throw damaged('the file is too short')
  const body = bytes.subarray(0, end)
  if (!createHash('sha256').update(body).digest().equals(bytes.subarray(end))) {
    throw damaged('checksum mismatch')
  }
  const frames: Uint8Array[] = []
  for (let at = 0; at < end;) {
    const length = at + lengthBytes <= end ? body.readUInt32BE(at) : 0
    at += lengthBytes
    if (length === 0 || length > maxFrameBytes || at + length > end) throw damaged('invalid frame length')
    frames.push(body.subarray(at, at + length))
    at += length
  }
  return frames
}

function damaged(why: string): StarlingError {
  return new StarlingError('WIRE_MALFORMED', why)
}
