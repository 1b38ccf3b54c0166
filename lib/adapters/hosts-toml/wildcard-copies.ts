// `_default` cannot name the registry, which must precede the mirror's second entry. So each registry in use gets a copy of that file.
// A redirect from the mirror would need no copy, but containerd would then send credentials to any host that the cluster's CA certifies.

import { isShareable } from '../../base/core/cluster.ts'
import { isRegistryHost } from '../../base/core/reference.ts'
import type { RegistryHosts } from './host-entry.ts'
import { type FoundFolder, hostOfFolder, hostsFolder, rebasePaths } from './hosts-lookup.ts'
import { refusalOf } from './hosts-plan.ts'
import { k3sHeaderIn } from './k3s-rules.ts'

/** Any pod can name a new registry. Further ones use `_default`. */
export const maxWildcardCopies = 64

/**
 * Returns a copy of `_default` for the registries that would use it. Existing copies stay up to the limit, so that a command that
 * does not know the cluster's registries plans the same files as the node.
 * @param used the most important first
 */
export function wildcardCopies(
  files: readonly RegistryHosts[],
  found: readonly FoundFolder[],
  used: readonly string[],
  certsDir: string,
): RegistryHosts[] {
  const wildcard = files.find(({ registry }) => registry === '*')
  const state = found.find(({ folder }) => folder === wildcard?.folder)
  // A copy would hide the changes in a `_default` that Starling cannot follow.
  if (wildcard === undefined || refusalOf(state, found, files) !== undefined) return []
  const hostsOf = (list: readonly { readonly folder: string }[]) =>
    list.map(({ folder }) => hostOfFolder(folder))
  const taken = new Set(hostsOf([...files, ...found.filter((dir) => !dir.isCreated || dir.link)]))
  // A link would show the copy to another registry.
  for (const { link } of found) if (link?.target !== undefined) taken.add(hostOfFolder(link.target))
  const content = rebasePaths(`../${wildcard.folder}`, {
    ...wildcard,
    server: wildcard.server ?? { url: undefined },
  })
  // K3s then deletes the copies at its start, when its own `_default` may change.
  const header = k3sHeaderIn(
    certsDir,
    found.flatMap(({ hosts }) => (typeof hosts === 'object' ? hosts.text : [])),
  )
  return (
    [...new Set([...used, ...hostsOf(found)])]
      .filter((host) => !taken.has(host) && isRegistryHost(host) && isShareable(host))
      // The installer's test image has such a name, which never resolves (RFC 2606).
      .filter((host) => !host.endsWith('.invalid'))
      .slice(0, maxWildcardCopies)
      .map((registry) => ({ ...content, registry, folder: hostsFolder(registry), header }))
  )
}
