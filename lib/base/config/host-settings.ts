import { hostOfKey, shownHostKey } from './host-key.ts'
import type { HostDocument, RegistriesDocument } from './registries-schema.ts'
import { pointerTo } from './yaml-reader.ts'
import type { YamlPlace, YamlSource } from './yaml-source.ts'

/** Reports a warning with its hint and position. */
export type Warn = (message: string, hint: string, place: YamlPlace | undefined) => void

/** How a host is reached: an entry of `configs`. */
export interface HostSettings {
  /** The host as written, because K3s and RKE2 compare it case-sensitively. */
  readonly key: string
  readonly tls: {
    readonly caFile: string | undefined
    readonly certFile: string | undefined
    readonly keyFile: string | undefined
    readonly skipVerify: boolean
  }
  /** Value of an `Authorization` header (RFC 7617); undefined if there is no username and password. */
  readonly authorization: string | undefined
  /** The entry has an identity token, which a static header cannot express. */
  readonly hasIdentityToken: boolean
  readonly place: YamlPlace | undefined
}

/** Reads `configs`, skipping unusable values with a warning. */
export function readHostSettings(
  document: RegistriesDocument,
  source: YamlSource,
  warn: Warn,
): Record<string, HostSettings> {
  // Without a prototype: `constructor` is a host name like any other.
  const found: Record<string, HostSettings> = Object.create(null)
  for (const [key, value] of Object.entries(document.configs ?? {})) {
    const pointer = pointerTo('/configs', key)
    const place = source.placeOf(pointer, 'key')
    const host = key === '*' ? key : hostOfKey(key)
    if (host === undefined) {
      const hint = 'write a host with or without a port, such as registry.example.com:5000'
      warn('a key under configs is not a registry host and is ignored', hint, place)
      continue
    }
    const { tls, auth } = value ?? {}
    if ((tls?.cert_file ?? '') !== '' && (tls?.key_file ?? '') === '') {
      warn(`configs.${shownHostKey(host)}.tls has a cert_file without a key_file`, 'name both', place)
    }
    if (textOf(auth?.password) !== undefined && textOf(auth?.username) === undefined)
      warn(
        `configs.${shownHostKey(host)}.auth has a password without a username, which Starling ignores`,
        'add the username',
        place,
      )
    found[host] = {
      key,
      tls: {
        caFile: textOf(tls?.ca_file),
        certFile: textOf(tls?.cert_file),
        keyFile: textOf(tls?.key_file),
        skipVerify: tls?.insecure_skip_verify ?? false,
      },
      authorization: authorizationOf(auth, () =>
        warn(
          `configs.${shownHostKey(host)}.auth.auth is not a name and a password in base64`,
          'write username and password instead',
          source.placeOf(`${pointer}/auth/auth`, 'value'),
        ),
      ),
      hasIdentityToken: (auth?.identity_token ?? '') !== '',
      place,
    }
  }
  return found
}

function textOf(text: string | null | undefined): string | undefined {
  return text === null || text === '' ? undefined : text
}

function authorizationOf(auth: HostDocument['auth'], malformed: () => void): string | undefined {
  const { username, password, auth: both } = auth ?? {}
  if ((username ?? '') !== '') {
    return `Basic ${Buffer.from(`${username}:${password ?? ''}`).toString('base64')}`
  }
  if ((both ?? '') === '') return undefined
  const decoded = Buffer.from(both ?? '', 'base64')
  // K3s pads with NULs where docker's own files do.
  const pair = decoded.toString('utf8').replace(/\0+$/, '')
  if (!/^[^:]+:/.test(pair)) {
    malformed()
    return undefined
  }
  return `Basic ${Buffer.from(pair).toString('base64')}`
}
