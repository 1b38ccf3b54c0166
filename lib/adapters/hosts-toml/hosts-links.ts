// Operators share one configuration among registries with symbolic links inside `certs.d`. A generated file names its own registry, so
// another registry that read it would pull from the wrong host.

import { isDeepStrictEqual } from 'node:util'
import {
  addressOf,
  type HostEntry,
  mergeEntries,
  type RegistryHosts,
  withoutReferrers,
} from './host-entry.ts'
import {
  type FoundFolder,
  type HostsText,
  hostOfFolder,
  isGenerated,
  type PreviousHosts,
  targetsOf,
} from './hosts-lookup.ts'
import type { ConfiguredHosts } from './hosts-read.ts'
import { hostsContent } from './hosts-toml.ts'
import { defaultUrlOf, unchangedHosts } from './registry-hosts.ts'

/** A linked directory, and the file of another registry that it shows. */
export interface LinkedDirectory {
  readonly folder: string
  readonly target: RegistryHosts
}

const stateOf = (found: readonly FoundFolder[], name: string | undefined) =>
  found.find(({ folder }) => folder === name)

/** Gives each link to a generated file the text that it has without Starling. The link is the operator's file, whatever it leads to. */
export function withLinkedOriginals(found: readonly FoundFolder[]): FoundFolder[] {
  return found.map((state) => {
    if (state.link === undefined || state.isLink) return state
    const { hosts, kept } = stateOf(found, targetsOf(found, state.folder).at(-1)) ?? {}
    const original: HostsText = (typeof hosts === 'object' && !isGenerated(hosts) ? hosts : kept) ?? {
      text: '',
    }
    return {
      ...state,
      ...(isGenerated(state.kept) && { kept: original }),
      ...(!state.link.isBackup && isGenerated(state.hosts) && { hosts: original }),
    }
  })
}

/**
 * Keeps registries from reading each other's files. A linked file is replaced with its original settings. A linked directory cannot be
 * replaced atomically, so its target names no registry, like `_default`. A target with settings of its own stays complete, because its
 * pulls or its block depend on them.
 */
export function separateLinked(
  wanted: readonly RegistryHosts[],
  found: readonly FoundFolder[],
  previous: (host: string) => PreviousHosts,
  mirrorUrl: string | undefined,
): { readonly files: RegistryHosts[]; readonly linked: LinkedDirectory[] } {
  const files = new Map(wanted.map((file) => [file.folder, file]))
  const linked: LinkedDirectory[] = []
  const originalOf = (folder: string) => ({ ...previous(hostOfFolder(folder)), folder })
  const ownFile = (folder: string) => (stateOf(found, folder)?.isLink ? undefined : files.get(folder))
  const readers = found.filter(({ link, folder }) => link !== undefined && ownFile(folder) === undefined)
  // A directory can link to one whose linked file is replaced here.
  for (const { folder, isLink } of readers.toSorted((a, b) => Number(a.isLink) - Number(b.isLink))) {
    const file = targetsOf(found, folder).map(ownFile).find(Boolean)
    if (file === undefined || file.registry === '*' || isAlias(folder, file, originalOf(file.folder)))
      continue
    if (isLink) {
      const target = sharedForm(file, originalOf(file.folder), mirrorUrl) ?? file
      files.set(file.folder, target)
      linked.push({ folder, target })
    } else files.set(folder, withAccessOf(file, originalOf(folder)))
  }
  return { files: [...files.values()], linked }
}

const isDefaultOf = (host: HostEntry, { registry }: RegistryHosts) =>
  addressOf(host) === addressOf({ url: defaultUrlOf(registry) })

/** Whether the directory's registry is the file's registry, or has it as its server without Starling too. */
function isAlias(folder: string, file: RegistryHosts, { server }: ConfiguredHosts): boolean {
  return [server, { url: defaultUrlOf(hostOfFolder(folder)) }].some((host) => isDefaultOf(host, file))
}

/**
 * The original hosts, each with the credentials and TLS settings that `file` has for its URL. An empty `server` gets none, because it
 * stands for each reader's own registry.
 */
function withAccessOf(file: RegistryHosts, original: PreviousHosts): RegistryHosts {
  const extend = (host: HostEntry) => {
    const same = [...file.hosts, file.server].find((one) => one?.url && addressOf(one) === addressOf(host))
    if (same === undefined) return host
    const { ca, client, skipVerify, headers } = same
    return mergeEntries({ ...host, ca, client, skipVerify, headers }, host)
  }
  const { hosts, server, secret, ...rest } = unchangedHosts(original)
  return {
    ...rest,
    hosts: hosts.map(extend),
    server: server && extend(server),
    secret: secret || file.secret,
  }
}

/** The file without its registry's URL. Undefined if it adds more than the mirror and access to the original hosts. */
function sharedForm(
  file: RegistryHosts,
  original: PreviousHosts,
  mirrorUrl: string | undefined,
): RegistryHosts | undefined {
  const server =
    file.server && isDefaultOf(file.server, file) ? { ...file.server, url: undefined } : file.server
  const rest = { ...file, server, hosts: file.hosts.filter(({ url }) => url !== mirrorUrl) }
  // `file` may have lost `referrers` for an older containerd, which is no setting of its own.
  const contentOf = (hosts: RegistryHosts) => hostsContent(withoutReferrers(hosts))
  const isSame = isDeepStrictEqual(contentOf(rest), contentOf(withAccessOf(file, original)))
  return isSame ? { ...file, server, isShared: true } : undefined
}
