import { advice } from '../../base/core/advice.ts'
import {
  type CheckLine,
  type CheckResult,
  mirrorBypassed,
  ok,
  warning,
  wrong,
} from '../../base/core/check-line.ts'
import type { Place } from '../../base/system/deployment-kind.ts'
import { discardedIn, transferConfigPath } from './containerd-config.ts'
import type { TemplateFacts } from './containerd-files.ts'
import { type ConfigFile, type ContainerdVersion, criSettings } from './cri-settings.ts'
import { decoderLines, type IgzipState } from './decoder-advice.ts'
import { mismatchRemedy, readsFolder, registryResult, remedyOf } from './registry-advice.ts'
import { unpackLines } from './unpack-advice.ts'

export interface ContainerdFacts {
  /** The main file first. Empty if containerd has no configuration. */
  readonly files: readonly ConfigFile[]
  readonly version: ContainerdVersion
  readonly templates: readonly TemplateFacts[]
  /** Undefined if the node does not use hosts.toml files. */
  readonly certsDir: string | undefined
  readonly place: Place
  /** Containerd is running, and the files have not changed since it started. */
  readonly isLoaded?: boolean
  /** The patch version of the running containerd. */
  readonly patch?: number | undefined
  readonly igzip?: IgzipState | undefined
  /** The value of `transfer.lazyPulls`. */
  readonly lazyPulls?: boolean | undefined
  readonly retainLayers?: boolean | undefined
}

/** Evaluates containerd's configuration for `check` and `status`. */
export function containerdLines({
  files,
  version,
  templates,
  certsDir,
  place,
  isLoaded,
  patch,
  igzip,
  lazyPulls = false,
  retainLayers = false,
}: ContainerdFacts): CheckLine[] {
  const settings = criSettings(files, version)
  const { disabled, discardsLayers, lazySnapshotter, severalOnlyWith, configPath } = settings
  const file = discardedIn(files) ?? 'its config.toml'
  // Turning the setting off would make containerd ignore a working list of directories.
  const isNeeded =
    severalOnlyWith === 'discard_unpacked_layers' &&
    configPath?.includes(':') &&
    (certsDir === undefined || readsFolder(settings, certsDir))
  const alternative = isNeeded
    ? ''
    : `, or ${remedyOf(place, file, 'discard_unpacked_layers = false', templates)}`
  const layers = discardsLayers
    ? discardedLayers(file, retainLayers, alternative)
    : ok('layers are kept after unpacking')
  const folders = (folder: string): CheckLine[] => [
    { what: 'config_path of CRI', ...registryResult(files, version, folder, place, isLoaded, templates) },
    { what: 'config_path of transfers', ...transferPath(transferConfigPath(files), folder) },
    ...templates.map((template) => ({
      what: 'template',
      ...templateResult(template, folder, place, retainLayers),
    })),
  ]
  return [
    ...(disabled ? [{ what: 'CRI', ...criIsOff(files, place) }] : []),
    ...(certsDir === undefined ? [] : folders(certsDir)),
    { what: 'unpacked layers', ...layers },
    ...(lazySnapshotter === undefined
      ? []
      : [{ what: 'snapshotter', ...lazyLayers(lazySnapshotter, lazyPulls) }]),
    ...unpackLines(files, version, patch),
    // A platform that configures the mirror itself, such as GKE, allows no packages either.
    ...(certsDir === undefined ? [] : decoderLines(igzip, version, files[0]?.path)),
  ]
}

function criIsOff(files: readonly ConfigFile[], place: Place): CheckResult {
  const file = files.find(({ content }) => Array.isArray(content.disabled_plugins))?.path
  const where = place === 'machine' ? file : `${file} on the host`
  return warning(
    'CRI_DISABLED',
    `CRI is listed in disabled_plugins of ${where}; for Kubernetes, remove it and restart containerd. For Docker or nerdctl, set ${advice.key('store.namespaces')} to [moby] or [default] instead`,
    mirrorBypassed,
  )
}

function lazyLayers(name: string, lazyPulls: boolean): CheckResult {
  const unshared = `${name} mounts images without downloading their layers, so this node cannot share them`
  if (/^(?:nydus|overlaybd)/.test(name)) return warning('LAZY_SNAPSHOTTER', unshared, 'not-shared')
  if (lazyPulls)
    return ok(`${name} may mount layers from peers, and its containers then need Starling for their reads`)
  // An agent's pod cannot read SOCI's own file, which selects the mode.
  const parallel = name.startsWith('soci')
    ? "if it pulls in parallel, as with EKS's FastImagePull, turn that off; otherwise, "
    : ''
  return warning(
    'LAZY_SNAPSHOTTER',
    `${unshared}; ${parallel}to mount layers from peers, which makes running containers depend on Starling, ${advice.set({ 'transfer.lazyPulls': true })}`,
    'not-shared',
  )
}

function transferPath(configPath: string | undefined, certsDir: string): CheckResult {
  if (configPath === undefined)
    return ok('not set and not required: the kubelet uses the CRI setting, and ctr uses --hosts-dir')
  return configPath === certsDir
    ? ok(`config_path is ${configPath}`)
    : warning(
        'CONFIG_PATH_UNCERTAIN',
        `the transfer service's config_path is ${configPath}, but Starling writes to ${certsDir}; use the same directory, because versions after containerd 2.3 may read it`,
      )
}

const discardedLayers = (file: string, retainLayers: boolean, alternative = ''): CheckResult =>
  retainLayers
    ? ok(`discard_unpacked_layers is on in ${file}, and retainLayers keeps the layers of shared images`)
    : wrong(
        'LAYERS_DISCARDED',
        `discard_unpacked_layers is on in ${file}: layers are deleted after unpacking and cannot be shared; ${advice.set({ retainLayers: true })}${alternative}`,
        'not-shared',
      )

function templateResult(
  template: TemplateFacts,
  certsDir: string,
  place: Place,
  retainLayers: boolean,
): CheckResult {
  const { file, usesBase, configPath, discardsLayers } = template
  if (discardsLayers && !retainLayers) return discardedLayers(file, retainLayers)
  if (configPath !== undefined && configPath !== certsDir && !configPath.includes('{{')) {
    return wrong(
      'CONFIG_PATH_WRONG',
      `${file} sets config_path to ${configPath}, but Starling writes to ${certsDir}; ${mismatchRemedy(place, configPath, 'correct the template on the host, then restart K3s or RKE2')}`,
      mirrorBypassed,
    )
  }
  if (!usesBase && configPath === undefined) {
    return wrong(
      'CONFIG_PATH_WRONG',
      `${file} neither includes the base template nor sets config_path; add {{ template "base" . }}`,
      mirrorBypassed,
    )
  }
  return ok(`${file} keeps config_path`)
}
