// Checks containerd's own configuration for settings that bypass the mirror or discard layers. cri-settings.ts computes
// the effective settings, containerd-results.ts evaluates them, and registry-change.ts corrects them.

import { type CheckLine, mirrorBypassed, warning, wrong } from '../../base/core/check-line.ts'
import type { ContainerdStoreConfig, NodeConfig } from '../../base/core/config.ts'
import { deploymentKind } from '../../base/system/deployment-kind.ts'
import { readContainerdFiles, readExistingFiles, readK0sDropIns } from './containerd-config.ts'
import {
  changedSince,
  containerdConfigFiles,
  firstReadable,
  isK0s,
  k0sFile,
  readTemplates,
} from './containerd-files.ts'
import { type ContainerdFacts, containerdLines } from './containerd-results.ts'
import { type ConfigFile, type ContainerdVersion, criSettings } from './cri-settings.ts'
import { askCriSettings } from './cri-status.ts'
import { findIgzip } from './decoder-advice.ts'
import { isInSnapRevision, snapRevisionAdvice } from './microk8s.ts'
import { askContainerd, type RunningContainerd } from './running-containerd.ts'

export interface ContainerdPlace {
  readonly socket: string
  /** Undefined if the node does not use hosts.toml files. */
  readonly certsDir: string | undefined
  /** The path of config.toml, if it is not in a standard location. */
  readonly file?: string | undefined
  /** The value of `transfer.lazyPulls`. */
  readonly lazyPulls?: boolean | undefined
  readonly retainLayers?: boolean | undefined
}

/** Returns `certsDir`, or undefined if the platform configures mirrors itself, as GKE and Bottlerocket do. */
export const hostsFolderOf = ({ certsDir, manageHosts, registry }: NodeConfig): string | undefined =>
  !manageHosts && registry.plainListen !== undefined ? undefined : certsDir

/** Whether the node shares the images that CRI pulls. Docker and nerdctl use other namespaces, and none of CRI's settings. */
export const sharesCriImages = ({ namespaces }: ContainerdStoreConfig): boolean =>
  namespaces.includes('k8s.io')

/**
 * Checks that containerd uses the mirror and keeps layers, based on its files and the running daemon.
 * @throws Error with a one-line message if a file cannot be read
 */
export async function containerdCheck(
  { socket, certsDir, file, lazyPulls, retainLayers }: ContainerdPlace,
  known?: RunningContainerd,
): Promise<CheckLine[]> {
  const running = known ?? (await askContainerd(socket).catch(() => undefined))
  const lines: CheckLine[] = []
  if (running?.criProblem !== undefined) {
    const result = wrong(
      'CONTAINERD_CONFIG_INVALID',
      `the CRI plugin failed to load: ${running.criProblem}`,
      mirrorBypassed,
    )
    lines.push({ what: 'containerd', ...result })
  }
  const place = deploymentKind()
  const igzip = await findIgzip(place)
  const facts = { certsDir, place, lazyPulls, retainLayers, igzip, patch: running?.patch }
  const files = await findFiles({ socket, file }, running)
  const [main] = files
  if (main === undefined) return [...lines, ...(await linesWithoutFile(socket, facts, running?.version))]
  const version = running?.version ?? likelyVersion(main)
  const templates = await readTemplates(main.path)
  const changed = await changedSince(files, socket)
  const isLoaded = running !== undefined && changed === undefined
  const reported = containerdLines({ ...facts, files, version, templates, isLoaded })
  return [...lines, ...reported.map((line) => (changed === undefined ? line : withRestart(line, changed)))]
}

/**
 * The configuration of the containerd at a socket. Empty if none is visible.
 * @throws Error with a one-line message if a file cannot be read
 */
export async function findFiles(
  { socket, file }: Pick<ContainerdPlace, 'socket' | 'file'>,
  running: RunningContainerd | undefined,
) {
  const candidates = containerdConfigFiles(socket)
  const found = file ?? (await firstReadable(candidates))
  const files = await readExistingFiles(found ?? candidates[0] ?? '', running).catch((error: Error) => {
    // In a pod, the main file may be a link to a directory that is not mounted.
    if (found === undefined && error.cause !== undefined) return []
    throw error
  })
  // A file that the user has named must exist.
  return files.length === 0 && file !== undefined ? readContainerdFiles(file) : files
}

/** Falls back to the settings that containerd reports over CRI, when no config.toml is visible. */
async function linesWithoutFile(
  socket: string,
  facts: Pick<ContainerdFacts, 'certsDir' | 'place' | 'lazyPulls' | 'retainLayers' | 'igzip' | 'patch'>,
  version = likelyVersion(undefined),
): Promise<CheckLine[]> {
  const isInPod = facts.place === 'pod'
  const known = { ...facts, version, templates: [] }
  const reported = await askCriSettings(socket)
  if (reported !== undefined && (isInPod || criSettings([reported], version).configPath !== undefined))
    return containerdLines({ ...known, files: [isK0s(socket) ? { ...reported, path: k0sFile } : reported] })
  if (!isInPod) return containerdLines({ ...known, files: [] })
  if (facts.certsDir === undefined) return []
  const dropIns = await readK0sDropIns(socket)
  if (!criSettings(dropIns, version).isDefault) return containerdLines({ ...known, files: dropIns })
  // The node's own test shows whether containerd reads the directory, but not that MicroK8s will move it.
  return isInSnapRevision(facts.certsDir)
    ? [
        {
          what: 'config_path of CRI',
          ...warning('CONFIG_PATH_UNCERTAIN', snapRevisionAdvice(facts.certsDir)),
        },
      ]
    : []
}

/** Whether the running containerd is known to keep layers after unpacking. Files count only if it has loaded them. Never rejects. */
export async function isKnownToKeepLayers(
  { socket, file }: Pick<ContainerdPlace, 'socket' | 'file'>,
  running: RunningContainerd,
): Promise<boolean> {
  const { discardsLayers, version } = running
  if (discardsLayers !== undefined) return !discardsLayers
  const reported = await askCriSettings(socket)
  if (reported !== undefined) return !criSettings([reported], version).discardsLayers
  return findFiles({ socket, file }, running)
    .then(
      async (files) =>
        files.length > 0 &&
        !criSettings(files, version).discardsLayers &&
        !(await changedSince(files, socket)),
    )
    .catch(() => false)
}

/** Guesses the version from the file format when containerd is unreachable. */
function likelyVersion(file: ConfigFile | undefined): ContainerdVersion {
  const version = file?.content.version
  return typeof version === 'number' && version > 2 ? [2, version > 3 ? 3 : 1] : [1, 7]
}

/** Turns a good `config_path` into a warning, because containerd has not loaded `file` yet. */
export function withRestart(line: CheckLine, file: string): CheckLine {
  if (line.what !== 'config_path of CRI' || line.verdict !== 'ok') return line
  const detail = `${line.detail}, but ${file} was changed after containerd started; restart containerd`
  return { what: line.what, ...warning('CONTAINERD_RESTART_REQUIRED', detail, mirrorBypassed) }
}
