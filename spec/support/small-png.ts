import { crc32, deflateSync, inflateSync } from 'node:zlib'

const signature = Buffer.from([0x89, 0x50, 0x4e, 0x47, 0x0d, 0x0a, 0x1a, 0x0a])
const maxColours = 256

/**
 * Reduces a picture to 256 colours (PNG, third edition). Text and plain areas shrink to a third of the size.
 * @param png non-interlaced with 8 bits per channel, as browsers write it
 */
export function smallPng(png: Buffer): Buffer {
  const chunks = [...chunksOf(png)]
  const head = chunks.find(({ type }) => type === 'IHDR')?.data ?? Buffer.alloc(13)
  const [width, height] = [head.readUInt32BE(0), head.readUInt32BE(4)]
  const bytesPerPixel = head[9] === 6 ? 4 : 3
  const data = Buffer.concat(chunks.flatMap((chunk) => (chunk.type === 'IDAT' ? [chunk.data] : [])))
  const pixels = unfiltered(inflateSync(data), width * bytesPerPixel, bytesPerPixel)
  const colours = new Uint32Array(width * height)
  const counts = new Map<number, number>()
  for (let index = 0; index < colours.length; index++) {
    const colour = pixels.readUIntBE(index * bytesPerPixel, 3)
    colours[index] = colour
    counts.set(colour, (counts.get(colour) ?? 0) + 1)
  }
  const palette = [...counts.keys()]
    .sort((a, b) => (counts.get(b) ?? 0) - (counts.get(a) ?? 0))
    .slice(0, maxColours)
  const places = new Map([...counts.keys()].map((colour) => [colour, nearest(palette, colour)]))
  const rows = Buffer.alloc((width + 1) * height)
  for (let index = 0; index < colours.length; index++)
    rows[index + Math.floor(index / width) + 1] = places.get(colours[index] ?? 0) ?? 0
  const indexed = Buffer.from(head)
  indexed[9] = 3
  const table = Buffer.from(palette.flatMap((colour) => [colour >> 16, (colour >> 8) & 0xff, colour & 0xff]))
  return Buffer.concat([
    signature,
    chunk('IHDR', indexed),
    chunk('PLTE', table),
    chunk('IDAT', deflateSync(rows, { level: 9 })),
    chunk('IEND', Buffer.alloc(0)),
  ])
}

function* chunksOf(png: Buffer): Generator<{ type: string; data: Buffer }> {
  for (let offset = signature.length; offset < png.length;) {
    const end = offset + 8 + png.readUInt32BE(offset)
    yield { type: png.toString('latin1', offset + 4, offset + 8), data: png.subarray(offset + 8, end) }
    offset = end + 4
  }
}

function chunk(type: string, data: Buffer): Buffer {
  const body = Buffer.concat([Buffer.from(type, 'latin1'), data])
  const [length, sum] = [Buffer.alloc(4), Buffer.alloc(4)]
  length.writeUInt32BE(data.length)
  sum.writeUInt32BE(crc32(body))
  return Buffer.concat([length, body, sum])
}

/** Reverses the row filters (section 9 of the specification). */
function unfiltered(raw: Buffer, rowBytes: number, step: number): Buffer {
  const out = Buffer.alloc((raw.length / (rowBytes + 1)) * rowBytes)
  for (let row = 0; row * rowBytes < out.length; row++) {
    const filter = raw[row * (rowBytes + 1)]
    for (let x = 0; x < rowBytes; x++) {
      const at = row * rowBytes + x
      const left = x >= step ? (out[at - step] ?? 0) : 0
      const up = row > 0 ? (out[at - rowBytes] ?? 0) : 0
      const corner = row > 0 && x >= step ? (out[at - rowBytes - step] ?? 0) : 0
      const added = [0, left, up, (left + up) >> 1, paeth(left, up, corner)][filter ?? 0] ?? 0
      out[at] = (raw[row * (rowBytes + 1) + 1 + x] ?? 0) + added
    }
  }
  return out
}

function paeth(left: number, up: number, corner: number): number {
  const [a, b, c] = [Math.abs(up - corner), Math.abs(left - corner), Math.abs(left + up - 2 * corner)]
  return a <= b && a <= c ? left : b <= c ? up : corner
}

function nearest(palette: readonly number[], colour: number): number {
  const distance = (other: number) =>
    [16, 8, 0].reduce((sum, bits) => sum + (((colour >> bits) & 0xff) - ((other >> bits) & 0xff)) ** 2, 0)
  let best = 0
  for (let index = 1; index < palette.length; index++)
    if (distance(palette[index] ?? 0) < distance(palette[best] ?? 0)) best = index
  return best
}
