import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { hasOutageException } from '../../base/core/access-policy.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { isBootOnly, withoutBootHosts } from './boot-hosts.ts'
import { registryUrl } from './configured-hosts.ts'
import { dockerPaths, insecureHosts, isReadByDocker, readDockerSettings } from './docker-daemon.ts'
import {
  type DockerSettings,
  tlsHostOf,
  withDockerMirrors,
  withDockerRegistries,
  withInsecureHosts,
} from './docker-rules.ts'
import type { RegistryHosts } from './host-entry.ts'
import { readHosts } from './hosts-folder.ts'
import { hostsWithOwnDir } from './hosts-links.ts'
import {
  byFolder,
  type FoundFolder,
  hostOfFolder,
  hostsInDockerDir,
  originalHosts,
  type PreviousHosts,
  previousHosts,
} from './hosts-lookup.ts'
import { dockerNotes, type HostsNote, invalidFileNote, unblockedNotes } from './hosts-notes.ts'
import type { HostsSupport } from './hosts-support.ts'
import { isK3sCertsDir } from './k3s-rules.ts'
import { withRegistryLogin } from './nerdctl-rules.ts'
import { blockSettingsOf, desiredHosts, type HostsOptions, type MirrorAccess } from './registry-hosts.ts'

export interface WantedOptions {
  readonly config: NodeConfig
  readonly registries: RegistriesPlan
  readonly certsDir: string
  /** Docker's `certs.d`, which is second in the default `config_path` from containerd 2.2. */
  readonly dockerDir?: string
  /** Undefined if no registry is shared. */
  readonly mirror: MirrorAccess | undefined
  /** Omits the local mirror, for use when the node stops. */
  readonly withoutMirror?: boolean
  /** Queries containerd, only if a file depends on its version. Without a result, the files suit every version. */
  readonly askHostsSupport?: () => Promise<HostsSupport | undefined>
}

interface WantedFiles {
  readonly desired: readonly RegistryHosts[]
  readonly notes: readonly HostsNote[]
  /** A `_default` would be new to nerdctl. See `portAliases`. */
  readonly needsAliases: boolean
  readonly previous: (host: string) => PreviousHosts
}

/**
 * Merges registries.yaml with the settings that containerd, Docker and nerdctl would use without Starling.
 * @throws StarlingError CONFIG_INVALID
 */
export async function wantedHosts(
  options: WantedOptions,
  current: readonly FoundFolder[],
): Promise<WantedFiles> {
  const { config, registries, certsDir, mirror, dockerDir = dockerPaths.certsDir } = options
  const isLinked = await isReadByDocker(certsDir, dockerDir)
  const docker = isLinked
    ? await readDockerSettings(dockerDir).catch((error: unknown) => {
        // Removing the mirror must always be possible.
        if (options.withoutMirror === true) return undefined
        throw error
      })
    : undefined
  const settingsIn = (dirs: readonly FoundFolder[]) => byFolder(dirs.filter((dir) => !isBootOnly(dir)))
  const found = settingsIn(current)
  const further = {
    dir: dockerDir,
    found: settingsIn(isLinked ? [] : await readHosts(dockerDir).catch(() => [])),
  }
  const places = { elsewhere: hostsInDockerDir(found, further), apart: hostsWithOwnDir(current) }
  const dependsOnVersion = [...current, ...further.found.values()].some(
    (state) => originalHosts(state).olderServer,
  )
  // Docker reads the files with its own copy of containerd's code.
  const readsServerOnly = dependsOnVersion && !isLinked && (await options.askHostsSupport?.())?.serverOnly
  const previous = (host: string) => ({
    ...previousHosts(host, found, further),
    ...(readsServerOnly && { olderServer: undefined }),
  })
  const files =
    docker === undefined
      ? mergedHosts(options, places, previous)
      : await hostsForDocker(options, docker, places.apart, previous)
  const hosts = files.map(({ folder }) => hostOfFolder(folder))
  // Nerdctl does not read the directory of K3s and RKE2 by default.
  const isForNerdctl = !isK3sCertsDir(certsDir)
  return {
    desired: isForNerdctl
      ? files.map((file) => withRegistryLogin(file, previous(hostOfFolder(file.folder)), mirror?.url))
      : files,
    notes: [
      ...hosts.flatMap((host) => invalidFileNote(host, previous(host), certsDir) ?? []),
      ...unblockedNotes({ ...config, certsDir }, registries, previous),
      ...dockerNotes({ ...config, certsDir }, registries, dockerDir, docker),
    ],
    needsAliases: isForNerdctl && previousHosts('*', found).from === undefined,
    previous,
  }
}

async function hostsForDocker(
  options: WantedOptions,
  docker: DockerSettings,
  apart: readonly string[],
  previous: (host: string) => PreviousHosts,
): Promise<RegistryHosts[]> {
  const registries = withDockerRegistries(options.registries, docker, apart)
  const merge = (withoutMirror = false) =>
    mergedHosts({ ...options, registries, withoutMirror }, { apart }, (host) =>
      withDockerMirrors(host, previous(host), docker),
    )
  const isLeftAlone = ({ registry }: RegistryHosts) => registry === '*' && docker.insecureRanges.length > 0
  const files = [
    ...merge(options.withoutMirror).filter((file) => !isLeftAlone(file)),
    ...merge(true).filter(isLeftAlone),
  ]
  const withSettings = async (file: RegistryHosts) => {
    const host = hostOfFolder(file.folder)
    const before = previous(host)
    // Docker already ignored its settings for a registry whose own file lists hosts.
    if (host === '*' || before.hosts.length > 0) return file
    // The endpoints of registries.yaml are new to Docker, and keep their own TLS settings.
    const { hosts, server } = withDockerMirrors(host, before, docker)
    const names = [...hosts, { url: server.url ?? registryUrl(host) }].flatMap(
      (entry) => tlsHostOf(entry) ?? [],
    )
    return withInsecureHosts(file, await insecureHosts(docker, names))
  }
  return Promise.all(files.map(withSettings))
}

function mergedHosts(
  { config, registries, mirror, withoutMirror = false }: WantedOptions,
  places: Pick<HostsOptions, 'elsewhere' | 'apart'>,
  previous: (host: string) => PreviousHosts,
): RegistryHosts[] {
  const alone = {
    ...blockSettingsOf(config),
    previous,
    ...places,
    isPrivate: (registry: string) => isEntirelyPrivate(config, registry),
  }
  const filesWith = (own?: MirrorAccess) =>
    desiredHosts(registries, { ...alone, mirror: own }).map(withoutBootHosts)
  if (mirror === undefined) return filesWith()
  const all = filesWith(mirror)
  if (!withoutMirror) return all
  // A registry that only the mirror may serve keeps its entry: its pulls have to fail while the mirror is down.
  const only = all.filter(({ hosts, server }) => hosts.length === 0 && server?.url === mirror.url)
  const kept = new Set(only.map(({ registry }) => registry))
  const files = [...only, ...filesWith().filter(({ registry }) => !kept.has(registry))]
  if (!kept.has('*')) return files
  // That `_default` would also block an exempt registry that lost its directory.
  const losesDirectory = ({ folder }: RegistryHosts) =>
    previous(hostOfFolder(folder)).from !== folder && !files.some((file) => file.folder === folder)
  return [...files, ...all.filter(losesDirectory)]
}

/** Whether `private` lists the registry, and `public` makes no exception in it. */
function isEntirelyPrivate(config: NodeConfig, registry: string): boolean {
  const { access } = config
  if (hasOutageException(access)) return false
  return (
    access.listed.includes(registry) &&
    !access.publicRepositories.some((name) => name.split('/')[0] === registry)
  )
}
