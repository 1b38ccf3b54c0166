import { type ConfigureOptions, planHostsChange } from './configure.ts'
import { applyHosts } from './hosts-apply.ts'
import { nodeHostsDisk } from './hosts-disk.ts'
import { readHosts } from './hosts-folder.ts'
import { byFolder, hostOfFolder, hostsFolder, previousHosts } from './hosts-lookup.ts'

/**
 * Removes the directories that only repeat `_default` beside the mirror. Without a running node, they would hide every change to that
 * file, and fail pulls once a TLS file that it named is gone. All other files stay.
 * @returns the removed directories
 * @throws StarlingError CONFIG_INVALID, TRUST_FILE_INVALID, DISK_FULL
 */
export async function removeDefaultCopies(options: ConfigureOptions): Promise<string[]> {
  const { certsDir } = options.config
  const found = byFolder(await readHosts(certsDir))
  const unneeded = async (change: Partial<ConfigureOptions>) =>
    (await planHostsChange({ ...options, ...change, dryRun: true })).operations.filter(
      ({ type, state }) => type === 'remove' && state?.isCreated && state.link === undefined,
    )
  const wildcard = hostsFolder('*')
  const inherited = (await unneeded({ withoutMirror: true })).filter(
    ({ folder }) => previousHosts(hostOfFolder(folder), found).from === wildcard,
  )
  const removals = new Map(
    [...inherited, ...(await unneeded({ withoutWildcardCopies: true }))].map((removal) => [
      removal.folder,
      removal,
    ]),
  )
  removals.delete(wildcard)
  const { errors } = await applyHosts(certsDir, [...removals.values()], options.disk ?? nodeHostsDisk)
  if (errors[0] !== undefined) throw errors[0]
  return [...removals.keys()]
}
