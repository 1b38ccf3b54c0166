// The commands and settings in fixes, in a form that the operator can paste: for the plugin in Kubernetes, and with files on a host.

import type { NodeConfig } from './config.ts'

export const defaultConfigFile = '/etc/starling/config.yaml'

/** How this process is deployed. It affects only the wording of fixes. */
export interface Deployment {
  /** Starling's namespace in Kubernetes. Undefined on a host. */
  readonly namespace?: string | undefined
  readonly configFile?: string
  readonly config?: Pick<NodeConfig, 'node' | 'registries' | 'manageHosts' | 'access'> &
    Partial<Pick<NodeConfig, 'store'>>
}

/** `null` removes a top-level key. */
type SettingValue = string | number | boolean | null | readonly string[]

/** Chart values that have the name of their key, or no key. Any other key belongs below `config`. */
const ownChartValue =
  /^(?:private|public|resolveTags|keepUsed|prefetch|retainLayers|excludeReferences|dataDir|mirrors|hostCAs|resources|ports|extraEnv)\b/
const renamedChartValues: Readonly<Record<string, string>> = {
  certsDir: 'containerd.certsDir',
  manageHosts: 'containerd.manageHosts',
  configs: 'registryConfigs',
  'store.socket': 'containerd.socket',
  'store.contentPath': 'containerd.contentPath',
  'store.namespaces': 'containerd.namespaces',
  'transfer.lazyPulls': 'lazyPulls',
}
/** The results of these commands depend on the node, and the plugin would select any. */
const nodeCommand = /^(?:check|explain|peers|pull)\b/

/** Finds the command lines in a text. */
export const commandPattern = /\b(?:kubectl|systemctl|starling) [a-z](?:'[^']*'|[^,;'()])*/g

let deployment: Deployment = {}
/** Set while a fix is worded for another node, whose paths are unknown here. */
let isForPeer = false

/** Sets the deployment for this thread. Fixes are worded everywhere, so it is not passed as an argument. */
export function adviseFor(next: Deployment): void {
  deployment = next
}

/** The chart value for a key of config.yaml, or a section of registries.yaml. */
export const chartPath = (key: string): string =>
  renamedChartValues[key] ?? (ownChartValue.test(key) ? key : `config.${key}`)

const isPod = () => deployment.namespace !== undefined
const ownNode = () => deployment.config?.node.name
/** Quotes a word for a POSIX shell, if it needs that. */
export const shellWord = (word: string): string =>
  /^[\w./:=@%+-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`

/** Words a fix for a problem of `node`, which defaults to this one. */
export function wordedFor(node: string | undefined, fix: () => string): string {
  const before = isForPeer
  isForPeer = node !== undefined && node !== (ownNode() ?? node)
  try {
    return fix()
  } finally {
    isForPeer = before
  }
}

function fileOf(key: string): string {
  const isRegistries = key === 'mirrors' || key === 'configs'
  if (isForPeer) return `the affected node's ${isRegistries ? 'registries' : 'configuration'} file`
  if (!isRegistries) return deployment.configFile ?? defaultConfigFile
  return deployment.config?.registries ?? '/etc/starling/registries.yaml'
}

/** `--set` cannot express an empty list. */
function helmOption([key, value]: readonly [string, SettingValue]): string {
  const items = [value].flat().map((item) => String(item).replaceAll(/[,{}\\]/g, '\\$&'))
  if (items.length === 0) return `--set-json '${chartPath(key)}=[]'`
  return `--set ${shellWord(`${chartPath(key)}=${Array.isArray(value) ? `{${items}}` : items}`)}`
}

function fileEdit([key, value]: readonly [string, SettingValue]): string {
  if (value === null) return `remove ${key}`
  return `set ${key} to ${Array.isArray(value) ? JSON.stringify(value) : value}`
}

/** Call these when a text is needed, never while a module loads. End the text with a command, or follow it with `,` or `;`. */
export const advice = {
  /** Selects between two fixes that have nothing in common. */
  either: ({ pod, host }: { readonly pod: string; readonly host: string }): string => (isPod() ? pod : host),

  /** A command line that only the plugin has. */
  plugin(words: string): string {
    const { namespace = 'starling' } = deployment
    return `kubectl starling ${words}${namespace === 'starling' ? '' : ` -n ${namespace}`}`
  },

  /** A command line that both the plugin and a host have. @param node where it must run */
  command(words: string, node = nodeCommand.test(words) ? ownNode() : undefined): string {
    if (isPod()) return advice.plugin(node === undefined ? words : `${words} --node ${shellWord(node)}`)
    const { configFile = defaultConfigFile } = deployment
    const isElsewhere = node !== undefined && node !== ownNode()
    const needsNoFile = isElsewhere || configFile === defaultConfigFile || words === 'config schema'
    return `starling ${words}${needsNoFile ? '' : ` --config ${shellWord(configFile)}`}`
  },

  /** The instruction to change keys of config.yaml. */
  set(settings: Readonly<Record<string, SettingValue>>): string {
    const entries = Object.entries(settings)
    return isPod()
      ? `run ${advice.plugin(`install ${entries.map(helmOption).join(' ')}`)}`
      : `${entries.map(fileEdit).join(' and ')} in ${fileOf('')}`
  },

  /** Names a setting whose value only the operator knows. */
  key: (key: string): string => (isPod() ? `the chart value ${chartPath(key)}` : `${key} in ${fileOf(key)}`),

  /** The instruction to share further registries. */
  mirror(...registries: readonly string[]): string {
    if (!isPod())
      return `add ${registries.map((name) => `"${name}": {}`).join(' and ')} under ${advice.key('mirrors')}`
    const options = registries.map(
      (name) => `--set ${shellWord(`mirrors.${name.replaceAll(/[.[\]]/g, '\\$&')}={}`)}`,
    )
    return `run ${advice.plugin(`install ${options.join(' ')}`)}`
  },

  /** The instruction to extend `public.repositories`. Helm replaces a list, so it repeats the current entries. */
  publish: (name: string): string =>
    advice.set({
      'public.repositories': [...new Set([...(deployment.config?.access.publicRepositories ?? []), name])],
    }),

  /** The instruction to restart Starling on a node. */
  restart(node = ownNode() ?? 'NODE'): string {
    if (!isPod()) return 'run systemctl restart starling'
    const selector = `-l app.kubernetes.io/name=starling --field-selector ${shellWord(`spec.nodeName=${node}`)}`
    return `run kubectl delete pod -n ${deployment.namespace} ${selector}`
  },

  /** The socket that a `ctr` command on this node needs. */
  containerdSocket(): string | undefined {
    const store = deployment.config?.store
    return store?.type === 'containerd' ? store.socket : undefined
  },

  /** The instruction to write hosts.toml. The plugin has no `configure`, because a pod does that when it starts. */
  configure(node?: string): string {
    if (!isPod()) return `run ${advice.command('configure', node)}`
    return deployment.config?.manageHosts ? advice.restart(node) : advice.set({ manageHosts: true })
  },
}
