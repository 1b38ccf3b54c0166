import { Option } from 'commander'
import type { ConfigChange } from '../../adapters/containerd-config/containerd-plan.ts'
import { advice } from '../../base/core/advice.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { CliContext } from './context.ts'
import { diffLines } from './line-diff.ts'
import type { OutputFormat } from './output.ts'

export interface ContainerdOptions {
  readonly containerd?: boolean
  readonly containerdConfig?: string
  readonly dryRun?: boolean
  readonly check?: boolean
  readonly output: OutputFormat
}

export function containerdConfigOption(): Option {
  return new Option(
    '--containerd-config <file>',
    'containerd configuration file (default: /etc/containerd/config.toml, or the K3s or RKE2 equivalent)',
  )
}

/** `unread` means that the configuration is correct but containerd has not restarted since it changed. */
type ContainerdState = 'ready' | 'changed' | 'unread'

const defaultSocket = '/run/containerd/containerd.sock'

async function configFile(socket: string, given: string | undefined): Promise<string> {
  const { containerdConfigFiles, firstReadable } = await import(
    '../../adapters/containerd-config/containerd-files.ts'
  )
  const candidates = containerdConfigFiles(socket)
  return given ?? (await firstReadable(candidates)) ?? candidates[0] ?? ''
}

/** Prints a planned change without context lines, which may contain credentials. */
function show(context: CliContext, { path, before, after }: ConfigChange, options: ContainerdOptions): void {
  const [old, fresh] = [before, after].map((text) => (text ?? '').split(/\r?\n/)) as [string[], string[]]
  const changed = diffLines(old, fresh).filter(([sign]) => sign !== ' ')
  const names = [
    `--- ${before === undefined ? '/dev/null' : path}`,
    `+++ ${after === undefined ? '/dev/null' : path}`,
  ]
  const lines = [...names, ...changed.map(([sign, index]) => `${sign}${(sign === '+' ? fresh : old)[index]}`)]
  for (const line of lines) {
    if (options.output === 'table') context.write(`${line}\n`)
    else context.note(line)
  }
}

/**
 * With `--containerd`, validates the change before any file is written.
 * @throws StarlingError if containerd cannot be configured to read `certsDir`
 */
export async function checkContainerdChange(
  { store, retainLayers }: NodeConfig,
  certsDir: string,
  options: ContainerdOptions,
): Promise<void> {
  if (options.containerd === true && store.type === 'containerd')
    await openSettings(store.socket, certsDir, options, retainLayers).then((settings) =>
      settings.change(true),
    )
}

/**
 * With `--containerd`, configures containerd to read the hosts.toml files in `certsDir` and to retain layers
 * for sharing. Without it, only warns if that change is needed.
 * @throws StarlingError only with `--containerd`
 */
export async function configureContainerd(
  context: CliContext,
  { store, transfer, retainLayers }: NodeConfig,
  certsDir: string,
  options: ContainerdOptions,
): Promise<ContainerdState> {
  if (store.type !== 'containerd') return 'ready'
  if (options.containerd !== true) {
    const { sharesCriImages } = await import('../../adapters/containerd-config/containerd-check.ts')
    if (!sharesCriImages(store)) return 'ready'
    // This warning is best effort, so errors are ignored. `starling check` reports them.
    const missing = await openSettings(store.socket, certsDir, options, retainLayers)
      .then((settings) => settings.change(true))
      .catch(() => [])
    // A host without any containerd configuration may not run Kubernetes, so it gets no warning.
    const [first] = missing
    if (
      first !== undefined &&
      missing.some(({ path, before }) => before !== undefined || path !== first.path)
    )
      context.note(
        `warning: ${first.path}: containerd is not configured correctly for the mirror in ${certsDir}; run ${advice.command('configure --containerd')}`,
      )
    return 'ready'
  }
  const { file, files, folders, change, warnings } = await openSettings(
    store.socket,
    certsDir,
    options,
    retainLayers,
  )
  const planned = await change(true)
  for (const line of await warnings(transfer?.lazyPulls)) context.note(`warning: ${line}`)
  if (planned.length === 0) {
    const { changedSince } = await import('../../adapters/containerd-config/containerd-files.ts')
    const isRead = (await changedSince(files, store.socket)) === undefined
    const state = isRead
      ? `containerd already reads ${certsDir}`
      : 'config_path is set, but the file changed after containerd started; restart containerd'
    context.note(`${file}: ${state}`)
    return isRead ? 'ready' : 'unread'
  }
  const { lostHostsWarnings, activatedHostsWarning } = await import(
    '../../adapters/hosts-toml/config-path-warnings.ts'
  )
  const activated = folders.includes(certsDir) ? undefined : await activatedHostsWarning(certsDir)
  for (const line of [...(await lostHostsWarnings(folders, certsDir)), activated ?? []].flat())
    context.note(`warning: ${line}`)
  if (options.dryRun === true || options.check === true) {
    for (const one of planned) show(context, one, options)
    return 'changed'
  }
  for (const { path, before } of await change(false)) {
    const kept = before === undefined ? '' : ` (backup: ${path}.kept-by-starling)`
    context.note(`${path}: config_path is set${kept}; restart containerd to apply the change`)
  }
  return 'changed'
}

/** Locates the running containerd's configuration. @throws StarlingError STORE_UNAVAILABLE */
async function openSettings(
  socket: string,
  certsDir: string,
  options: ContainerdOptions,
  retainLayers = false,
) {
  const { askContainerd } = await import('../../adapters/containerd-config/running-containerd.ts')
  const { foldersRead, setConfigPath } = await import('../../adapters/containerd-config/registry-change.ts')
  const { containerdCheck } = await import('../../adapters/containerd-config/containerd-check.ts')
  const { readExistingFiles } = await import('../../adapters/containerd-config/containerd-config.ts')
  const file = await configFile(socket, options.containerdConfig)
  const running = await askContainerd(socket)
  const files = await readExistingFiles(file, running)
  return {
    file,
    files,
    folders: foldersRead(files, running.version),
    change: (dryRun: boolean) => setConfigPath({ ...running, file, certsDir, dryRun, retainLayers }),
    /** Returns the problems that Starling cannot fix by editing the configuration. */
    async warnings(lazyPulls: boolean | undefined): Promise<string[]> {
      const lines = await containerdCheck({ socket, certsDir, file, lazyPulls }, running).catch(() => [])
      return lines
        .filter(({ what, verdict }) => verdict !== 'ok' && (what === 'CRI' || what === 'snapshotter'))
        .map(({ detail }) => detail)
    },
  }
}

/** Reverts the changes made by `configureContainerd`. @returns whether there were any */
export async function cleanupContainerd(
  context: CliContext,
  store: NodeConfig['store'] | undefined,
  certsDir: string,
  options: ContainerdOptions,
): Promise<boolean> {
  if (store?.type === 'oci-layout') return false
  const { restoreConfigPath } = await import('../../adapters/containerd-config/registry-change.ts')
  const { askContainerd, defaultDropInDir } = await import(
    '../../adapters/containerd-config/running-containerd.ts'
  )
  const file = await configFile(store?.socket ?? defaultSocket, options.containerdConfig)
  // Without a version, any containerd may have loaded a drop-in of Starling's.
  const running = store && (await askContainerd(store.socket).catch(() => undefined))
  const dropInDir = running === undefined ? defaultDropInDir : running.dropInDir
  const dryRun = options.dryRun === true
  const changes = await restoreConfigPath(file, certsDir, dryRun, { dropInDir })
  for (const change of changes) {
    if (dryRun) show(context, change, options)
    else
      context.note(`${change.path}: original configuration restored; restart containerd to apply the change`)
  }
  return changes.length > 0
}
