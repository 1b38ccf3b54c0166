import { access, constants, lstat } from 'node:fs/promises'
import { isAbsolute, join, resolve } from 'node:path'
import type { ClientFiles } from '../../base/config/pem-files.ts'
import { caProblem, clientProblem } from '../../base/config/pem-files.ts'
import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { systemErrorCode } from '../../base/core/errors.ts'
import { deploymentKind } from '../../base/system/deployment-kind.ts'
import { readMounts } from '../../base/system/mounts.ts'
import type { HostEntry, RegistryHosts } from './host-entry.ts'
import { type FoundFolder, finalTarget, originalHosts } from './hosts-lookup.ts'
import { filesOf } from './registry-hosts.ts'

/** An unusable TLS file. Containerd fails every pull from a registry whose hosts.toml references one. */
export interface BadFile {
  readonly registry: string
  readonly folder: string
  /** Absolute path. */
  readonly path: string
  /** A message with the path and the cause. */
  readonly problem: string
}

export interface CheckedHosts {
  readonly hosts: readonly RegistryHosts[]
  readonly bad: readonly BadFile[]
}

/**
 * Removes references to TLS files that containerd could not load. Paths for which `isVisible` is false cannot be checked
 * from this process, and are kept.
 */
export async function withoutBadFiles(
  registries: readonly RegistryHosts[],
  dirOf: (folder: string) => string,
  isVisible: (path: string) => boolean,
): Promise<CheckedHosts> {
  const bad: BadFile[] = []
  const hosts: RegistryHosts[] = []
  for (const entry of registries) {
    const check = async (
      files: ClientFiles,
      problemOf: (files: ClientFiles) => Promise<string | undefined>,
    ) => {
      const [path] = files
      const problem = files.every(isVisible) ? await problemOf(files) : undefined
      if (problem !== undefined) bad.push({ registry: entry.registry, folder: entry.folder, path, problem })
      return problem === undefined
    }
    const full = (path: string) => (isAbsolute(path) ? path : join(dirOf(entry.folder), path))
    const checked = async (host: HostEntry): Promise<HostEntry> => {
      const ca = await kept(host.ca, (path) => check([full(path)], ([file]) => caProblem(file)))
      const client = await kept(host.client, (pair) =>
        check(pair.map(full) as unknown as ClientFiles, clientProblem),
      )
      return ca === host.ca && client === host.client ? host : { ...host, ca, client }
    }
    const server = entry.server === undefined ? undefined : await checked(entry.server)
    hosts.push({ ...entry, hosts: await Promise.all(entry.hosts.map(checked)), server })
  }
  return { hosts, bad }
}

/** The directory with the files that a hosts.toml names. A link that is about to change may not lead there yet. */
export const filesDirOf = (certsDir: string, folder: string, found: readonly FoundFolder[]) =>
  join(
    certsDir,
    (found.find((state) => state.folder === folder)?.link?.isDirectory && finalTarget(found, folder)) ||
      folder,
  )

/** Filters asynchronously. Returns the original array if nothing was removed, and undefined if everything was. */
async function kept<T>(
  list: readonly T[] | undefined,
  isGood: (item: T) => Promise<boolean>,
): Promise<readonly T[] | undefined> {
  const good: T[] = []
  for (const item of list ?? []) if (await isGood(item)) good.push(item)
  return good.length === (list ?? []).length ? list : good.length === 0 ? undefined : good
}

/**
 * Returns a predicate for paths that refer to the same file here and in containerd. On a host, all paths do. In a
 * container, only paths inside `certs.d` or listed in registries.yaml do. A file that containerd used before Starling is never judged
 * by what this process cannot see.
 */
export async function visiblePaths(
  certsDir: string,
  plan: RegistriesPlan,
  found: readonly FoundFolder[],
): Promise<(path: string) => boolean> {
  const isHost =
    deploymentKind() === 'machine' && !(await readMounts()).some(({ point }) => point === certsDir)
  const isInside = (path: string) => path.startsWith(`${certsDir}/`)
  const hidden = new Set<string>()
  for (const path of new Set(found.flatMap((state) => originalFiles(certsDir, state)))) {
    const failure = await access(path, constants.R_OK).catch(systemErrorCode)
    if (failure === undefined) continue
    // A link that exists may lead out of the container's mounts.
    const mayBeOutside = !isInside(path) || (await lstat(path).catch(() => undefined)) !== undefined
    if (failure === 'EACCES' || (!isHost && mayBeOutside)) hidden.add(path)
  }
  const named = new Set(Object.values(plan.hosts).flatMap(({ tls }) => Object.values(filesOf(plan, tls))))
  return (path) => !hidden.has(resolve(path)) && (isHost || isInside(path) || named.has(path))
}

/** The absolute paths of the TLS files that a directory specifies without Starling. */
function originalFiles(certsDir: string, state: FoundFolder): string[] {
  const { hosts, server } = originalHosts(state)
  return [...hosts, server]
    .flatMap(({ ca = [], client = [] }) => [...ca, ...client.flat()])
    .map((path) => resolve(certsDir, state.folder, path))
}
