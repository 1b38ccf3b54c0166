// Operators share one configuration among registries with symbolic links inside `certs.d`. A generated file names its own registry and
// has its credentials, so no other registry may read it.

import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { isRegistryHost } from '../../base/core/reference.ts'
import { addressOf, type RegistryHosts } from './host-entry.ts'
import { type FoundFolder, finalTarget, hostOfFolder, type PreviousHosts, targetsOf } from './hosts-lookup.ts'
import { defaultUrlOf, unchangedHosts } from './registry-hosts.ts'

/** Whether a directory may show another's file: that of `_default`, or of another name of the same registry, such as with `:443`. */
function mayShow(folder: string, target: string): boolean {
  const addressIn = (name: string) => addressOf({ url: defaultUrlOf(hostOfFolder(name)) })
  return (
    hostOfFolder(target) === '*' || (hostOfFolder(folder) !== '*' && addressIn(folder) === addressIn(target))
  )
}

/** Registries whose own directory overrides `_default`, and can get a generated file. */
export function hostsWithOwnDir(found: readonly FoundFolder[]): string[] {
  const isOwn = ({ link, folder }: FoundFolder) => {
    const target = finalTarget(found, folder)
    return link?.isDirectory !== true || (target !== undefined && !mayShow(folder, target))
  }
  return found
    .filter((state) => state.hosts !== 'unusable' && !state.isCreated && isOwn(state))
    .map(({ folder }) => hostOfFolder(folder))
    .filter((host) => isRegistryHost(host))
}

/** Adds a file with the original settings for each link that would show another registry's generated file. */
export function separateLinked(
  wanted: readonly RegistryHosts[],
  found: readonly FoundFolder[],
  plan: RegistriesPlan,
  previous: (host: string) => PreviousHosts,
): RegistryHosts[] {
  const files = new Map(wanted.map((file) => [file.folder, file]))
  const depthOf = ({ folder }: FoundFolder) => targetsOf(found, folder).length
  const links = found.filter(({ link, hosts }) => link?.target !== undefined && hosts !== 'unusable')
  // A link shows the first generated file on its way, so those nearer to the target are decided first.
  for (const { folder, link, original } of links.sort((a, b) => depthOf(a) - depthOf(b))) {
    const shown = targetsOf(found, folder).find((name) => files.has(name))
    if (shown === undefined || files.has(folder)) continue
    // A file that is generated from certificates names them relative to its own directory.
    const arePathsValid = link?.isDirectory || original?.text !== ''
    if (!mayShow(folder, shown) || !arePathsValid)
      files.set(folder, unchangedHosts(plan, { ...previous(hostOfFolder(folder)), folder }))
  }
  return [...files.values()]
}
