// Operators share one configuration among registries with symbolic links inside `certs.d`. Whatever Starling generates in a link's
// target then applies to each of those registries, so it must not name the target's own.

import { isDeepStrictEqual } from 'node:util'
import { addressOf, type HostEntry, type RegistryHosts } from './host-entry.ts'
import { type FoundFolder, type HostsText, hostOfFolder, originalHosts, targetsOf } from './hosts-lookup.ts'
import type { RefusedFolder } from './hosts-plan.ts'
import { type ConfiguredHosts, registryOnly } from './hosts-read.ts'
import { ownerOf } from './hosts-toml.ts'
import { defaultUrlOf } from './registry-hosts.ts'

const stateOf = (found: readonly FoundFolder[], name: string | undefined) =>
  found.find(({ folder }) => folder === name)

const isGenerated = (file: FoundFolder['hosts'] | undefined) =>
  typeof file === 'object' && ownerOf(file.text) !== 'foreign'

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
 * Adapts the files that another registry reads through a link which stays. Such a file names no registry, like `_default`. It is refused
 * if it would give the other registry an endpoint, credentials or a block.
 */
export function withSharedFiles(
  wanted: readonly RegistryHosts[],
  found: readonly FoundFolder[],
  mirrorUrl: string | undefined,
): { readonly files: RegistryHosts[]; readonly refused: RefusedFolder[] } {
  const files = new Map(wanted.map((file) => [file.folder, file]))
  const refused: RefusedFolder[] = []
  const ownFile = (folder: string) => (stateOf(found, folder)?.isLink ? undefined : files.get(folder))
  const readers = found.filter(({ link, folder }) => link && !ownFile(folder)).map(({ folder }) => folder)
  for (const reader of readers) {
    for (const folder of targetsOf(found, reader)) {
      const [file, state] = [ownFile(folder), stateOf(found, folder)]
      if (file === undefined) continue
      const original = state === undefined ? registryOnly : originalHosts(state)
      if (file.registry === '*' || isAlias(reader, file, original)) break
      const shared = withoutRegistry(file)
      if (addsOnlyMirror(shared, original, mirrorUrl)) {
        files.set(folder, shared)
        break
      }
      // The restored original can itself be a link.
      files.delete(folder)
      readers.push(folder)
      refused.push({
        folder,
        reason: `${reader} has a symbolic link to it, and would get its endpoints, credentials or block`,
        hint: 'replace that link with a copy',
      })
    }
  }
  return { files: [...files.values()], refused }
}

const isDefaultOf = (host: Pick<HostEntry, 'url'>, { registry }: RegistryHosts) =>
  addressOf(host) === addressOf({ url: defaultUrlOf(registry) })

/** Whether the reader pulls from the file's registry without Starling too. */
function isAlias(reader: string, file: RegistryHosts, { server }: ConfiguredHosts): boolean {
  return [server, { url: defaultUrlOf(hostOfFolder(reader)) }].some((host) => isDefaultOf(host, file))
}

function withoutRegistry(file: RegistryHosts): RegistryHosts {
  const { server } = file
  return {
    ...file,
    isShared: true,
    server: server && isDefaultOf(server, file) ? { ...server, url: undefined } : server,
  }
}

function addsOnlyMirror(
  file: RegistryHosts,
  original: ConfiguredHosts,
  mirrorUrl: string | undefined,
): boolean {
  const { hosts, server = registryOnly.server } = file
  const known = [...original.hosts, original.server].map(addressOf)
  if (hosts.some((host) => host.url !== mirrorUrl && !known.includes(addressOf(host)))) return false
  if (server.url !== undefined) return addressOf(server) === addressOf(original.server)
  return (
    server.headers === undefined || isDeepStrictEqual({ ...server.headers }, { ...original.server.headers })
  )
}
