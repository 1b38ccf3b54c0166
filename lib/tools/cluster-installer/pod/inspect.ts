import { accessSync, existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { dirname, join, relative, resolve } from 'node:path'
import { withRestart } from '../../../adapters/containerd-config/containerd-check.ts'
import { readExistingFiles } from '../../../adapters/containerd-config/containerd-config.ts'
import {
  changedSince,
  containerdConfigFiles,
  isK0s,
  k0sDropInDir,
  plainFile,
  talosFile,
} from '../../../adapters/containerd-config/containerd-files.ts'
import { containerdEdits } from '../../../adapters/containerd-config/containerd-fix.ts'
import { containerdLines } from '../../../adapters/containerd-config/containerd-results.ts'
import { criSettings } from '../../../adapters/containerd-config/cri-settings.ts'
import { readsFolder } from '../../../adapters/containerd-config/registry-advice.ts'
import { askContainerd } from '../../../adapters/containerd-config/running-containerd.ts'
import { pullsInParallel } from '../../../adapters/containerd-config/soci.ts'
import { dockerPaths } from '../../../adapters/hosts-toml/docker-daemon.ts'
import { registryFileOf } from '../../../adapters/hosts-toml/registry-blocks.ts'
import { ContainerdClient } from '../../../adapters/stores/containerd/client.ts'
import { isShareable } from '../../../base/core/cluster.ts'
import { StarlingError, systemErrorCode } from '../../../base/core/errors.ts'
import { isRegistryHost } from '../../../base/core/reference.ts'
import { bindError } from '../../../base/system/socket-probes.ts'
import { version } from '../../../base/system/version.ts'
import { rancherDataDir } from '../plan/distribution.ts'
import type { InspectionRequest, NodeInspection } from '../plan/facts.ts'
import { excludeNodeHint, preventsSharing } from '../plan/node-findings.ts'
import { caFilesOf } from './host-cas.ts'
import { onHost, readHostRegistries } from './host-files.ts'

/** The standard socket is last, because Docker's containerd may run beside that of a distribution. */
const knownSockets = [
  '/run/k3s/containerd/containerd.sock',
  '/run/k0s/containerd.sock',
  '/var/snap/microk8s/common/run/containerd.sock',
  '/run/containerd/containerd.sock',
]

/**
 * Inspects the host that is mounted at `root`, from a pod in its network. Changes nothing.
 * @throws StarlingError STORE_UNAVAILABLE, CONFIG_INVALID; Error if containerd's configuration is unreadable
 */
export async function inspectNode(root: string, request: InspectionRequest): Promise<NodeInspection> {
  const { paths, ...containerd } = await inspectContainerd(root, request)
  const registries = await readHostRegistries(root, paths.certsDir)
  const mounts = await readFile(join(root, 'proc/1/mountinfo'), 'utf8').catch(() => '')
  return {
    version,
    paths,
    ...containerd,
    isSocketMountShared: isSharedMount(mounts, `/${relative(root, onHost(root, dirname(paths.socket)))}`),
    takenPorts: await takenPorts(request.ports),
    missingPaths: (request.requiredPaths ?? []).filter(({ path }) => isMissing(onHost(root, path))),
    registries: [...registries]
      .filter(([name]) => name === '*' || (isRegistryHost(name) && isShareable(name)))
      .map(([name, hosts]) => registryFileOf(name, hosts)),
    caFiles: caFilesOf(registries, paths.certsDir),
  }
}

/** False if that is unknown, as in a directory that the pod may not search. */
function isMissing(path: string): boolean {
  try {
    accessSync(path)
    return false
  } catch (error) {
    return ['ENOENT', 'ENOTDIR'].includes(systemErrorCode(error) ?? '')
  }
}

async function inspectContainerd(
  root: string,
  { paths: given, managesHosts, retainLayers }: InspectionRequest,
): Promise<
  Pick<
    NodeInspection,
    'paths' | 'containerd' | 'containerdEdits' | 'discardsLayers' | 'pullsWithSoci' | 'readsDockerCerts'
  >
> {
  const locate = (path: string) => onHost(root, path)
  const { socket, running, contentRoot } = await findContainerd(root, given.socket)
  const file = configFileOf(root, socket, contentRoot)
  const files = await readExistingFiles(file, { ...running, locate })
  const settings = criSettings(files, running.version)
  const [configPath] = settings.configPath?.split(':') ?? []
  const usualDir = join(isK0s(socket) ? k0sDropInDir : dirname(file), 'certs.d')
  // A default that containerd does not read must be replaced anyway. Only in the usual directory does a pod see its platform's settings.
  const isChosen = configPath && (!settings.isDefault || readsFolder(settings, configPath))
  const certsDir = given.certsDir ?? resolve(isChosen ? configPath : usualDir)
  const changed = await changedSince(
    files.map(({ path }) => ({ path: locate(path) })),
    locate(socket),
  )
  const lines = containerdLines({
    ...running,
    files,
    templates: [],
    certsDir: managesHosts ? certsDir : undefined,
    place: 'pod',
    retainLayers,
    isLoaded: changed === undefined,
  })
  const pullsWithSoci = await pullsInParallel(settings, locate)
  const hasGivenContent = given.contentPath !== undefined && existsSync(locate(given.contentPath))
  return {
    paths: { socket, contentPath: hasGivenContent ? given.contentPath : contentRoot, certsDir },
    discardsLayers: settings.discardsLayers || running.discardsLayers === true,
    pullsWithSoci,
    readsDockerCerts:
      managesHosts &&
      readsFolder(settings, dockerPaths.certsDir) &&
      locate(certsDir) !== locate(dockerPaths.certsDir) &&
      existsSync(locate(dockerPaths.certsDir)),
    containerd: lines
      .map((line) => (changed === undefined ? line : withRestart(line, `/${relative(root, changed)}`)))
      .filter(({ verdict, code }) => verdict !== 'ok' && !(pullsWithSoci && code === 'LAZY_SNAPSHOTTER')),
    containerdEdits: lines.some(preventsSharing)
      ? containerdEdits(files, file, running.version, managesHosts ? certsDir : undefined, retainLayers)
      : [],
  }
}

/** The main configuration file of the containerd with this socket and content store. It may not exist. */
export function configFileOf(root: string, socket: string, contentRoot: string): string {
  const dataDir = rancherDataDir(contentRoot)
  const [usual = plainFile] =
    dataDir === undefined ? containerdConfigFiles(socket) : [`${dataDir}/agent/etc/containerd/config.toml`]
  // Rancher Desktop starts containerd itself, with K3s's paths in the standard file.
  const candidates = [talosFile, usual, ...(socket.includes('/run/k3s/') ? [plainFile] : [])]
  return candidates.find((path) => existsSync(onHost(root, path))) ?? usual
}

async function findContainerd(root: string, given: string | undefined) {
  const sockets = given === undefined ? knownSockets : [given]
  const failures = new Map<string, Error>()
  for (const socket of sockets) {
    const running = await askContainerd(onHost(root, socket)).catch(
      (error) => void failures.set(socket, error),
    )
    if (running === undefined) continue
    const client = new ContainerdClient(onHost(root, socket))
    const contentRoot = await client.contentPath().finally(() => client.close())
    if (contentRoot !== undefined) return { socket, running, contentRoot }
  }
  throw noContainerd(sockets, failures)
}

/** The pod runs as root, which owns the socket, so only a security policy denies it access. */
export function noContainerd(
  sockets: readonly string[],
  failures: ReadonlyMap<string, Error>,
): StarlingError {
  const denied = sockets.filter((socket) => systemErrorCode(failures.get(socket)?.cause) === 'EACCES')
  if (denied.length > 0)
    return new StarlingError('STORE_UNAVAILABLE', `permission denied on ${denied.join(', ')}`, {
      hint: 'set the value seLinuxOptions to a type that may connect to containerd; Talos has none, so its SELinux must be permissive',
    })
  return new StarlingError('STORE_UNAVAILABLE', `containerd does not respond at ${sockets.join(', ')}`, {
    hint: `pass --set containerd.socket=PATH, or ${excludeNodeHint}`,
  })
}

/** Whether containerd allows mount propagation for a directory, according to proc_pid_mountinfo(5). True if it is not listed. */
export function isSharedMount(mountInfo: string, dir: string): boolean {
  const covering = mountInfo
    .split('\n')
    .map((line) => ({ line, point: line.split(' ')[4] ?? '' }))
    .filter(({ point }) => point === '/' || (point !== '' && `${dir}/`.startsWith(`${point}/`)))
  const mount = covering.sort((a, b) => a.point.length - b.point.length).at(-1)
  return mount === undefined || / (?:shared|master):\d+ /.test(mount.line)
}

async function takenPorts(ports: readonly number[]): Promise<string[]> {
  const taken = new Set<string>()
  for (const port of ports)
    for (const protocol of ['TCP', 'UDP'] as const)
      for (const host of ['0.0.0.0', '::'])
        if ((await bindError({ host, port }, protocol)) === 'EADDRINUSE') taken.add(`${protocol} ${port}`)
  return [...taken]
}
