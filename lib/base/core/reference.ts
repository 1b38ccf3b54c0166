import { type Digest, isDigest } from './digest.ts'
import { ignoreErrors, StarlingError } from './errors.ts'

/** A parsed image name: `registry/repository[:tag][@digest]` (distribution reference grammar). */
export interface Reference {
  /** Host with port in lower case, `docker.io` for Docker Hub. */
  readonly registry: string
  /** Repository name without the registry: `library/alpine`. */
  readonly repository: string
  readonly tag: string | undefined
  readonly digest: Digest | undefined
  /**
   * CRI's form of `registry/repository`, if that differs. The cluster treats all spellings of a host as one registry, but CRI
   * keeps `registry-1.docker.io` and capital letters, and finds an image only under that name.
   */
  readonly spelling?: string
}

const componentPattern = /^[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*$/
const tagPattern = /^[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}$/
const hostPattern =
  /^(?:\[[0-9a-fA-F:.]+\]|[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?(?:\.[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?)*)(?::[0-9]{1,5})?$/

/** A repository name as the distribution specification allows it, at most 255 characters. */
export function isRepository(text: string): boolean {
  return text.length <= 255 && text.split('/').every((component) => componentPattern.test(component))
}

export function isTag(text: string): boolean {
  return tagPattern.test(text)
}

/** A registry host with an optional port: `registry.example.com:5000`. */
export function isRegistryHost(text: string): boolean {
  return text.length <= 255 && hostPattern.test(text)
}

/** Normalizes a registry host. Docker Hub has several names. */
export function canonicalRegistry(host: string): string {
  const lower = host.toLowerCase()
  return lower === 'index.docker.io' || lower === 'registry-1.docker.io' ? 'docker.io' : lower
}

/**
 * Parses an image name as containerd stores it. Names without a registry host (`alpine`, `me/tool`) belong to Docker Hub.
 * @throws StarlingError REFERENCE_INVALID
 */
export function parseReference(name: string): Reference {
  return parse(name, (first) => first === 'localhost' || first.includes('.') || first.includes(':'))
}

/**
 * Parses an image name from a store, where the first component is always a host: `myhost/app` is not a Docker Hub name.
 * Returns undefined for other names, such as `sha256:…`.
 */
export function parseStoredName(name: string): Reference | undefined {
  return ignoreErrors(() => parse(name, () => true))
}

function parse(name: string, hasHost: (first: string) => boolean): Reference {
  const fail = (why: string): never => {
    const shown = JSON.stringify(name.length > 200 ? `${name.slice(0, 200)}…` : name)
    throw new StarlingError('REFERENCE_INVALID', `${shown} is not an image reference: ${why}`, {
      hint: 'expected registry/repository:tag or registry/repository@sha256:…',
    })
  }
  if (name.length > 1024) fail('longer than 1024 characters')
  // CRI names images by the digest of their config as well; the grammar alone would read a repository `sha256`.
  if (isDigest(name)) fail('it is a digest without a name')
  const at = name.indexOf('@')
  const digestText = at === -1 ? undefined : name.slice(at + 1)
  if (digestText !== undefined && !isDigest(digestText)) fail('the digest is malformed')
  const rest = at === -1 ? name : name.slice(0, at)
  const colon = rest.lastIndexOf(':')
  const hasTag = colon > rest.lastIndexOf('/')
  const tag = hasTag ? rest.slice(colon + 1) : undefined
  if (tag !== undefined && !isTag(tag)) fail('the tag is malformed')
  const path = hasTag ? rest.slice(0, colon) : rest
  const slash = path.indexOf('/')
  const first = slash === -1 ? '' : path.slice(0, slash)
  const isHost = first !== '' && hasHost(first)
  const registry = isHost ? canonicalRegistry(first) : 'docker.io'
  if (isHost && !isRegistryHost(first)) fail('the registry host is malformed')
  let repository = isHost ? path.slice(slash + 1) : path
  if (registry === 'docker.io' && !repository.includes('/')) repository = `library/${repository}`
  if (!isRepository(repository)) fail('the repository name is malformed')
  const reference = { registry, repository, tag, digest: digestText as Digest | undefined }
  return isHost && first !== registry && first !== 'index.docker.io'
    ? { ...reference, spelling: path }
    : reference
}

/** Like `parseReference`, but undefined if the name is not a reference. */
export function tryParseReference(name: string): Reference | undefined {
  return ignoreErrors(() => parseReference(name))
}

type ReferenceParts = Omit<Reference, 'digest'> & Partial<Pick<Reference, 'digest'>>

/** The name by which the cluster knows an image. A record in a store needs `formatStoredName`. */
export function formatReference(reference: ReferenceParts): string {
  return `${reference.registry}/${reference.repository}${versionOf(reference)}`
}

/** The name as containerd normalizes it (`ParseNormalizedNamed` of github.com/distribution/reference). */
export function formatStoredName(reference: ReferenceParts): string {
  return reference.spelling === undefined
    ? formatReference(reference)
    : reference.spelling + versionOf(reference)
}

const versionOf = ({ tag, digest }: ReferenceParts) =>
  (tag === undefined ? '' : `:${tag}`) + (digest === undefined ? '' : `@${digest}`)

/** Converts any spelling of a stored name to the cluster's. Other names, such as `sha256:…`, stay unchanged. */
export function canonicalName(name: string): string {
  const reference = name.includes('/') ? parseStoredName(name) : undefined
  return reference?.spelling === undefined ? name : formatReference(reference)
}

/** The repository of the installer's test transfer, which saves no registry traffic. */
export const installCheckRepository = 'starling/install-check'

export interface OfferRules {
  /** The `excludeReferences` patterns, matched against `registry/repository:tag`. */
  readonly excluded?: readonly RegExp[]
  /** Is the tag `latest` shared? Default: it is not. */
  readonly shareLatest?: boolean
}

/** Sample tags. If a pattern excludes all of them, it excludes the repository. */
const anyTags = ['0', 'x', 'v1.2']
const maxRepositories = 4_096

/**
 * The filter for both announcing and serving. The `latest` rule affects only the tag. An excluded image is not shared
 * by digest either, except for blobs that another image uses.
 */
export class OfferFilter {
  readonly #excluded: readonly RegExp[]
  readonly #shareLatest: boolean
  readonly #repositories = new Map<string, boolean>()

  constructor({ excluded = [], shareLatest = false }: OfferRules = {}) {
    this.#excluded = excluded
    this.#shareLatest = shareLatest
  }

  /** Does the operator exclude anything? */
  get excludesAny(): boolean {
    return this.#excluded.length > 0
  }

  /** Whether the tag may be announced. */
  offers(registry: string, repository: string, tag: string): boolean {
    return (this.#shareLatest || tag !== 'latest') && !this.excludes(registry, repository, tag)
  }

  /** Whether the image is excluded. Without a tag, whether all of its tags are. */
  excludes(registry: string, repository: string, tag?: string): boolean {
    if (!this.excludesAny) return false
    const name = `${registry}/${repository}:`
    if (tag !== undefined) return this.#matches(name + tag)
    const known = this.#repositories.get(name)
    if (known !== undefined) return known
    const excluded = this.#matches(name) || anyTags.every((any) => this.#matches(name + any))
    if (this.#repositories.size >= maxRepositories) this.#repositories.clear()
    this.#repositories.set(name, excluded)
    return excluded
  }

  #matches(reference: string): boolean {
    return this.#excluded.some((pattern) => pattern.test(reference))
  }
}

export function isInRepository(name: string, { registry, repository }: Reference): boolean {
  const reference = parseStoredName(name)
  return reference?.registry === registry && reference.repository === repository
}
