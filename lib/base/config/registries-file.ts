import { isShareable, type MirrorSet, noMirrors } from '../core/cluster.ts'
import { StarlingError } from '../core/errors.ts'
import { canonicalRegistry } from '../core/reference.ts'
import { withoutPassword } from '../core/secret-text.ts'
import { coerceTypes } from './coerce-types.ts'
import { deepFreeze } from './deep-freeze.ts'
import { type EndpointUrl, parseEndpointUrl } from './endpoint-url.ts'
import { hostKeyHint, hostOfKey } from './host-key.ts'
import { type HostSettings, readHostSettings, type Warn } from './host-settings.ts'
import { type MirrorDocument, type RegistriesDocument, registriesJsonSchema } from './registries-schema.ts'
import { type Rewrite, rewriteProblem } from './rewrite.ts'
import { createSchemaCheck } from './schema-check.ts'
import { segments } from './schema-error.ts'
import { isSection, pointerTo } from './yaml-reader.ts'
import { byPlace, readYaml, throwAll, type YamlPlace, type YamlSource } from './yaml-source.ts'

/** One key of `mirrors`. */
export interface RegistryEntry {
  /** Canonical host, or `*`. */
  readonly registry: string
  /** The host as written, because containerd's directory lookup is case-sensitive. */
  readonly names: readonly string[]
  /** The valid endpoints, in order and without duplicates. */
  readonly endpoints: readonly EndpointUrl[]
  readonly rewrites: readonly (Rewrite & { readonly place: YamlPlace | undefined })[]
  /** The key's position in the file. */
  readonly place: YamlPlace | undefined
}

/** The parsed content of registries.yaml. */
export interface RegistriesPlan {
  readonly file: string
  readonly mirrors: MirrorSet
  readonly entries: readonly RegistryEntry[]
  /** `configs`, by host with port as written. */
  readonly hosts: Readonly<Record<string, HostSettings>>
  /** One for each ignored entry, with its place; code REGISTRIES_INVALID. */
  readonly warnings: readonly StarlingError[]
}

const code = 'REGISTRIES_INVALID'

const checkSchema = createSchemaCheck(registriesJsonSchema)

/** The plan of a file that is absent or empty. */
export function emptyRegistries(file: string): RegistriesPlan {
  return deepFreeze({ file, mirrors: noMirrors, entries: [], hosts: Object.create(null), warnings: [] })
}

/**
 * Parses registries.yaml in the format of K3s and RKE2. A problem in one entry is a warning, and the other entries
 * still apply. An empty file mirrors nothing.
 * @throws StarlingError, StarlingErrors REGISTRIES_INVALID if the entire file is unusable
 */
export function parseRegistries(content: string | Uint8Array, file: string): RegistriesPlan {
  const warnings: StarlingError[] = []
  const typed = readYaml(content, file, code, (warning) => warnings.push(warning))
  if (typed.value === undefined) return emptyRegistries(file)
  const source = { ...typed, value: coerceTypes(typed, registriesJsonSchema) }
  const { errors, wrong, unknownKeys } = checkSchema(source, file, code)
  warnings.push(...unknownKeys, ...errors)
  // An invalid section leaves nothing of the file to use.
  if (wrong.some(isSection)) throwAll(warnings)
  for (const pointer of wrong) leaveOut(source.value, pointer)
  const warn: Warn = (message, hint, place) => {
    warnings.push(new StarlingError(code, message, { hint, position: { file, ...place } }))
  }
  const document = source.value as RegistriesDocument
  const entries = readMirrors(document, source, warn)
  const hosts = readHostSettings(document, source, warn)
  const names = [...entries.keys()].filter((name) => name !== '*' && isShareable(name)).sort()
  return deepFreeze({
    file,
    mirrors: { names, wildcard: entries.has('*') },
    entries: [...entries.values()],
    hosts,
    warnings: byPlace(warnings),
  })
}

/** Removes an invalid value. A registry or host with invalid settings stays, without settings. */
function leaveOut(root: unknown, pointer: string): void {
  const keys = segments(pointer)
  const last = keys.pop() ?? ''
  let parent = root as Record<string, unknown> | null | undefined
  for (const key of keys) parent = parent?.[key] as typeof parent
  if (parent === null || parent === undefined) return
  if (keys.length === 1 || Array.isArray(parent)) parent[last] = null
  else delete parent[last]
}

function readMirrors(
  document: RegistriesDocument,
  source: YamlSource,
  warn: Warn,
): Map<string, RegistryEntry> {
  const entries = new Map<string, RegistryEntry>()
  for (const [key, value] of Object.entries(document.mirrors ?? {})) {
    const pointer = pointerTo('/mirrors', key)
    const place = source.placeOf(pointer, 'key')
    const shown = JSON.stringify(key.slice(0, 200))
    const host = key === '*' ? key : hostOfKey(key)
    const registry = canonicalRegistry(host ?? '')
    const known = entries.get(registry)
    if (host === undefined) {
      warn(`${shown} is not a registry host and is ignored`, hostKeyHint(key), place)
    } else if (known !== undefined) {
      entries.set(registry, { ...known, names: [...new Set([...known.names, host])] })
      if (value === null || Object.keys(value).length === 0) continue
      const message = `${shown} means ${registry}, which is already listed, and is ignored`
      warn(message, 'merge the two entries', place)
    } else {
      if (key !== '*' && !isShareable(registry)) {
        warn(`${shown} is not shared`, 'that name refers to a different registry on each host', place)
      }
      entries.set(registry, {
        registry,
        names: [host],
        endpoints: readEndpoints(value?.endpoint, `${pointer}/endpoint`, source, warn),
        rewrites: readRewrites(value?.rewrite ?? {}, `${pointer}/rewrite`, source, warn),
        place,
      })
    }
  }
  return entries
}

function readEndpoints(
  value: MirrorDocument['endpoint'],
  pointer: string,
  source: YamlSource,
  warn: Warn,
): EndpointUrl[] {
  const found = new Map<string, EndpointUrl>()
  if (typeof value === 'string') {
    const hint = 'put brackets around it, or K3s refuses the file'
    warn('endpoint takes a list of URLs, not a single value', hint, source.placeOf(pointer, 'value'))
  }
  for (const [index, text] of (typeof value === 'string' ? [value] : (value ?? [])).entries()) {
    if (text === null) continue
    const place = source.placeOf(pointerTo(pointer, index), 'value') ?? source.placeOf(pointer, 'value')
    const endpoint = parseEndpointUrl(text)
    if (typeof endpoint === 'string') {
      const message = `the endpoint ${JSON.stringify(withoutPassword(text).slice(0, 200))} is ignored: ${endpoint}`
      warn(message, 'write a URL such as https://mirror.example.com:5000', place)
    } else if (found.has(endpoint.url)) {
      warn(`the endpoint ${withoutPassword(endpoint.url)} is listed twice`, 'remove one of them', place)
    } else {
      found.set(endpoint.url, endpoint)
    }
  }
  return [...found.values()]
}

function readRewrites(
  rewrites: NonNullable<MirrorDocument['rewrite']>,
  pointer: string,
  source: YamlSource,
  warn: Warn,
): RegistryEntry['rewrites'] {
  return Object.entries(rewrites).flatMap(([pattern, written]) => {
    const replacement = written ?? ''
    const place = source.placeOf(pointerTo(pointer, pattern), 'key')
    const problem = rewriteProblem({ pattern, replacement })
    if (problem === undefined) return [{ pattern, replacement, place }]
    const message = `the rewrite ${JSON.stringify(pattern.slice(0, 100))} is ignored: ${problem}`
    warn(message, 'write a regular expression in the syntax of RE2', place)
    return []
  })
}
