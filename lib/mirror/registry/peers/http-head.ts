/** A response's status and headers, in the subset of RFC 9112 §4 to §6 that nodes use. */
export interface HttpHead {
  readonly status: number
  /** Keyed by lowercase name. The last duplicate wins. */
  readonly headers: Readonly<Record<string, string | undefined>>
  /** `Content-Length`. */
  readonly lengthBytes: number
}

export const maxHeadSizeBytes = 16_384

const headerLine = /^([!#$%&'*+.^`|~\w-]+):[ \t]*(.*?)[ \t]*$/

/** Undefined if the text is malformed or lacks exactly one `Content-Length`, which nodes always send. */
export function parseHead(text: string): HttpHead | undefined {
  const [first = '', ...lines] = text.slice(0, -4).split('\r\n')
  const status = /^HTTP\/1\.1 (\d{3})(?: |$)/.exec(first)?.[1]
  if (status === undefined) return undefined
  const headers: Record<string, string> = Object.create(null)
  for (const line of lines) {
    const [, name, value] = headerLine.exec(line) ?? []
    if (name === undefined || value === undefined) return undefined
    const key = name.toLowerCase()
    if (key === 'content-length' && key in headers) return undefined
    headers[key] = value
  }
  const length = headers['content-length'] ?? ''
  if (!/^\d{1,15}$/.test(length) || 'transfer-encoding' in headers) return undefined
  return { status: Number(status), headers, lengthBytes: Number(length) }
}
