import { type Endpoint, parseHostPort } from '../core/peer.ts'
import { parseDurationMs } from '../core/units.ts'
import { splitHostPort } from './formats.ts'
import { canonicalIp } from './ip.ts'

/** The default ports for addresses that omit one. */
export const defaultPorts = { p2p: 5001, server: 9345 }

/** Converts validated values from the file to their internal types. */
export function toList(value: string | readonly string[]): readonly string[] {
  return typeof value === 'string' ? [value] : value
}

/** Skips values that cannot be parsed. */
export function endpoints(value: string | readonly string[]): Endpoint[] {
  return toList(value).flatMap((text) => {
    const parsed = parseHostPort(text)
    return parsed === undefined ? [] : [{ host: canonicalIp(parsed.host) ?? parsed.host, port: parsed.port }]
  })
}

/** Uses the default port if the text has none. */
export function hostPort(text: string, defaultPort: number): Endpoint {
  return splitHostPort(text, defaultPort) ?? { host: text, port: defaultPort }
}

/** Returns 0 if the text is not a duration. */
export function milliseconds(text: string): number {
  return parseDurationMs(text) ?? 0
}
