const durationUnitsMs = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 } as const
const sizeUnitsBytes = {
  B: 1,
  KB: 1e3,
  MB: 1e6,
  GB: 1e9,
  TB: 1e12,
  KiB: 2 ** 10,
  MiB: 2 ** 20,
  GiB: 2 ** 30,
  TiB: 2 ** 40,
  // The suffixes of Kubernetes quantities.
  k: 1e3,
  M: 1e6,
  G: 1e9,
  T: 1e12,
  Ki: 2 ** 10,
  Mi: 2 ** 20,
  Gi: 2 ** 30,
  Ti: 2 ** 40,
} as const

export const sizeUnits: readonly string[] = Object.keys(sizeUnitsBytes)

/** Parses `500ms`, `30s` or `1m30s` into milliseconds; undefined if the text is not a duration. */
export function parseDurationMs(text: string): number | undefined {
  if (!/^(?:\d+(?:\.\d+)?(?:ms|s|m|h|d))+$/.test(text)) return undefined
  let total = 0
  for (const [, amount, unit] of text.matchAll(/(\d+(?:\.\d+)?)(ms|s|m|h|d)/g)) {
    total += Number(amount) * durationUnitsMs[unit as keyof typeof durationUnitsMs]
  }
  return total
}

/** Parses `64MiB`, `20Gi`, `10GB` or `0B` into bytes; undefined if the text is not a size. */
export function parseSizeBytes(text: string): number | undefined {
  const match = /^(\d+(?:\.\d+)?)([A-Za-z]+)$/.exec(text)
  if (match === null || !sizeUnits.includes(match[2] ?? '')) return undefined
  return Math.round(Number(match[1]) * sizeUnitsBytes[match[2] as keyof typeof sizeUnitsBytes])
}

/** Parses `10%` or `20GiB`; undefined if the text is neither a percentage up to 100 nor a size. */
export function parseDiskShare(text: string): { percent: number } | { bytes: number } | undefined {
  if (/^(?:100|\d{1,2}(?:\.\d+)?)%$/.test(text)) return { percent: Number.parseFloat(text) }
  const bytes = parseSizeBytes(text)
  return bytes === undefined ? undefined : { bytes }
}

/** Formats a size with three significant digits and a binary unit, such as `63.9 MiB`. */
export function formatSize(sizeBytes: number): string {
  for (const unit of ['TiB', 'GiB', 'MiB', 'KiB'] as const) {
    const amount = sizeBytes / sizeUnitsBytes[unit]
    if (amount >= 1) return `${amount >= 100 ? Math.round(amount) : Number(amount.toPrecision(3))} ${unit}`
  }
  return `${sizeBytes} B`
}
