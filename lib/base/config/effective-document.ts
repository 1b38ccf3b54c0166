import { posix } from 'node:path'
import { stringify } from 'yaml'
import type { ByRegistry, KubeletFiles, ResolveTags, TrustFiles } from '../core/config.ts'
import { formatEndpoint } from '../core/peer.ts'
import { canonicalRegistry } from '../core/reference.ts'
import { escapeLookalikes } from '../system/lookalikes.ts'
import type { ConfigDocument } from './config-document.ts'
import {
  configJsonSchema,
  containerdStore,
  defaultDataDir,
  defaultTagMode,
  ociLayoutStore,
} from './config-schema.ts'
import { defaultPorts, endpoints, hostPort, toList } from './config-values.ts'
import { type Filled, fillDefaults } from './fill-defaults.ts'
import { hostOfKey } from './host-key.ts'
import { isJoined, type NodeRole } from './join-config.ts'
import { privateNameOf, privateSchema } from './private-names.ts'
import type { Schema } from './schema-parts.ts'
import { defaultTrustFolder, issuedTrustFolder, joinedTrustFolder, trustFilesIn } from './trust-files.ts'

/** config.yaml with all defaults, in its own keys and units. It contains paths to secrets, but no secrets. */
export type EffectiveDocument = Filled<
  Omit<ConfigDocument, 'token' | 'trust' | 'private' | 'resolveTags' | 'flights' | 'disable-default-endpoint'>
> & {
  readonly trust: Required<TrustFiles> & { readonly authority?: string; readonly kubelet?: KubeletFiles }
  readonly private: 'credentials' | readonly string[]
  readonly resolveTags: ByRegistry<ResolveTags>
  readonly flights: ByRegistry<boolean>
}

/** Facts that defaults depend on. */
export interface HostEnvironment {
  /** The host name, which is the default for `node.name`. */
  readonly hostname: string
  /** Whether the machine supports IPv6. Otherwise, wildcard listeners use only IPv4. */
  readonly ipv6?: boolean
  /** Whether the machine has little memory or at most two CPUs, so that `registry.workers` defaults to 1. */
  readonly small?: boolean
  /** The role to validate the file for, or undefined for inspection only. */
  readonly role?: NodeRole | undefined
}

/** Fills in missing keys: first those that depend on the machine or on other keys, then the defaults of the schema. */
export function effectiveDocument(
  document: ConfigDocument,
  folder: string,
  { hostname, ipv6 = false, small = false, role }: HostEnvironment,
): EffectiveDocument {
  const fill = (schema: Schema, value: unknown) => fillDefaults(schema, value, folder, ipv6)
  const { token: _secret, 'disable-default-endpoint': shortName, ...given } = document
  const dataDir = given.dataDir ?? defaultDataDir
  const privateImages = given.private ?? privateSchema.default
  const filled = fill(configJsonSchema, {
    ...(shortName !== undefined && { 'disable-default-registry-endpoint': shortName }),
    ...given,
    node: { name: hostname, ...given.node },
    registry: { ...(small && { workers: 1 }), ...given.registry },
    store: fill(given.store?.type === 'oci-layout' ? ociLayoutStore : containerdStore, {
      type: 'containerd',
      ...given.store,
    }),
    trust: trustFiles(document, dataDir, role),
    images: { dir: posix.join(dataDir, 'images'), ...given.images },
    private: privateImages === 'credentials' ? privateImages : canonicalNames(privateImages),
    public: {
      ...given.public,
      imports: given.public?.imports ?? privateImages === 'credentials',
      repositories: canonicalNames(given.public?.repositories),
    },
    resolveTags: byRegistry(given.resolveTags, defaultTagMode),
    flights: byRegistry(given.flights, true),
  }) as EffectiveDocument
  const { p2p, bootstrap, supervisor, server } = filled
  return {
    ...filled,
    p2p: { ...p2p, advertise: withPort(p2p.advertise, portOf(p2p.listen) ?? defaultPorts.p2p) },
    bootstrap: withPort(bootstrap, defaultPorts.p2p),
    supervisor: {
      ...supervisor,
      advertise: withPort(supervisor.advertise, portOf(supervisor.listen) ?? defaultPorts.server),
    },
    ...(server !== undefined && {
      server: `https://${withPort(server.replace(/^https:\/\/|\/$/g, ''), defaultPorts.server)}`,
    }),
  }
}

function portOf(listen: string | readonly string[]): number | undefined {
  return endpoints(listen)[0]?.port
}

function withPort(hosts: string | readonly string[], port: number): string[] {
  return toList(hosts).map((host) => formatEndpoint(hostPort(host, port)))
}

/** Resolves the path of each trust file. */
function trustFiles(
  document: ConfigDocument,
  dataDir: string,
  role: NodeRole | undefined,
): Partial<EffectiveDocument['trust']> {
  const { dir, ...given } = typeof document.trust === 'object' ? document.trust : {}
  const ownFolder =
    (given.authority ?? given.kubelet) === undefined
      ? defaultTrustFolder
      : posix.join(dataDir, issuedTrustFolder)
  const folder = isJoined(document, role) ? posix.join(dataDir, joinedTrustFolder) : ownFolder
  return { ...trustFilesIn(dir ?? folder), ...given }
}

function canonicalNames(value: string | readonly string[] = []): string[] {
  return [...new Set(toList(value).flatMap((name) => privateNameOf(name) ?? []))]
}

/** Canonicalizes the hosts. A mapping without `*` leaves the other registries at the default. */
function byRegistry<T extends boolean | string>(
  value: T | Readonly<Record<string, T>> | undefined,
  byDefault: T,
): ByRegistry<T> {
  if (typeof value !== 'object') return { '*': value ?? byDefault }
  const entries = Object.entries(value).map(([key, one]) => [canonicalRegistry(hostOfKey(key) ?? key), one])
  return { '*': byDefault, ...Object.fromEntries(entries) }
}

/** The document that `starling config show` prints. It is itself a valid, equivalent config.yaml. */
export function shownDocument(
  document: EffectiveDocument,
): Omit<EffectiveDocument, 'trust'> & { trust: Partial<EffectiveDocument['trust']> } {
  const { authority, kubelet } = document.trust
  // With `trust.kubelet` or `trust.authority`, the node generates its trust files, so their paths are omitted.
  if (kubelet !== undefined) return { ...document, trust: { kubelet } }
  return authority === undefined ? document : { ...document, trust: { authority } }
}

/** Formats the effective configuration as YAML. */
export function shownYaml(document: EffectiveDocument): string {
  const options = { lineWidth: 0, aliasDuplicateObjects: false } as const
  const text = stringify(shownDocument(document), options)
  if (/^[\n -~]*$/.test(text)) return text
  const quoted = { ...options, defaultStringType: 'QUOTE_DOUBLE', defaultKeyType: 'PLAIN' } as const
  return escapeLookalikes(stringify(shownDocument(document), quoted))
}
