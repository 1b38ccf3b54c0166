import { hash } from 'node:crypto'
import type { AccessPolicy } from '../core/access-policy.ts'
import { canonicalRegistry, isRepository } from '../core/reference.ts'
import { hostOfKey } from './host-key.ts'
import { editDistance } from './suggest.ts'

/** `private` of config.yaml. */
export const privateSchema = {
  type: ['string', 'array'],
  format: 'starling-private',
  items: { type: 'string', format: 'starling-private-name', examples: ['docker.io/mycompany'] },
  maxItems: 256,
  uniqueItems: true,
  description:
    'Registries or repository prefixes whose pulls the upstream registry must authorize; credentials: every image that was neither imported nor served anonymously',
  default: 'credentials',
  examples: ['[]', '[registry.example.com, docker.io/mycompany]'],
}

/**
 * Canonicalizes a `private` entry to `registry` or `registry/prefix`. Returns undefined if it has no registry. A first
 * component without a dot or port is a Docker Hub name, not a registry.
 */
export function privateNameOf(text: string): string | undefined {
  const name = text.replace(/^https?:\/\//i, '').replace(/(?:\/\*{0,2})+$/, '')
  const slash = name.indexOf('/')
  const first = slash === -1 ? name : name.slice(0, slash)
  const host = hostOfKey(first)
  if (host === undefined || !(host === 'localhost' || /[.:]/.test(host))) return undefined
  const repositories = slash === -1 ? undefined : name.slice(slash + 1).toLowerCase()
  if (repositories === undefined) return canonicalRegistry(host)
  return isRepository(repositories) ? `${canonicalRegistry(host)}/${repositories}` : undefined
}

/** Returns why an entry is invalid, or undefined if it is valid. */
export function privateNameProblem(text: string): string | undefined {
  if (text === 'credentials') return `${text} cannot be a list entry; write private: ${text}`
  if (privateNameOf(text) !== undefined) return undefined
  const name = text.toLowerCase()
  if (name === 'auto' || editDistance(name, 'credentials') <= 1) return 'did you mean private: credentials?'
  return isRepository(name) ? `it has no registry; on Docker Hub it is docker.io/${name}` : ''
}

/**
 * Identifies a `private` setting and its exceptions in 16 hex digits. Order and redundant entries make no difference. Members compare the value,
 * so its derivation is part of the wire format.
 */
export function hashPrivate({
  mode,
  listed,
  publicRepositories,
  sharesImports,
  outageAudience,
}: AccessPolicy): string {
  const effective = (entries: readonly string[]) =>
    [...new Set(entries)].filter((entry) => !entries.some((other) => entry.startsWith(`${other}/`))).sort()
  const lines = effective(mode === 'list' ? listed : [mode])
  if (lines.length > 0) {
    lines.push(...effective(publicRepositories).map((entry) => `public ${entry}`))
    if (sharesImports && mode !== 'list') lines.push('public imports')
    if (outageAudience === 'all') lines.push('public during outage')
    if (outageAudience === 'namespaces') lines.push('namespaces during outage')
  }
  return hash('sha256', lines.join('\n'), 'hex').slice(0, 16)
}

/** Finds an unprotected prefix of `images` (`registry/repository`) that differs from `entry` by one typo or by the port. */
export function findLikelyTypo(
  entry: string,
  entries: readonly string[],
  images: readonly string[],
): string | undefined {
  const depth = entry.split('/').length
  const withoutPort = (name: string) => name.replace(/:\d+(?=\/|$)/, '')
  return new Set(images.map((image) => image.split('/', depth).join('/')))
    .values()
    .filter((prefix) => !entries.some((other) => `${prefix}/`.startsWith(`${other}/`)))
    .find((prefix) => editDistance(withoutPort(entry), withoutPort(prefix)) <= 1)
}
