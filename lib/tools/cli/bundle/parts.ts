import { readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { findFiles } from '../../../adapters/containerd-config/containerd-check.ts'
import { askContainerd } from '../../../adapters/containerd-config/running-containerd.ts'
import type { OpsClient } from '../../../adapters/ops-client/client.ts'
import type { LoadedConfig } from '../../../base/config/config-file.ts'
import { shownYaml } from '../../../base/config/effective-document.ts'
import type { RegistriesPlan } from '../../../base/config/registries-file.ts'
import type { NodeConfig } from '../../../base/core/config.ts'
import { ignoreMissing } from '../../../base/core/errors.ts'
import type { Page } from '../../../base/core/ops-view.ts'
import { withoutPassword } from '../../../base/core/secret-text.ts'
import { checkNode } from '../../check/check.ts'
import { redactHostsLines } from '../hosts-text.ts'
import { fetchImagePages } from '../lists.ts'
import { formatTable } from '../output.ts'
import { type BundleFile, type BundlePart, jsonList } from './collect.ts'
import { journalText, logFileText, machineFacts } from './machine-facts.ts'
import { redactContainerdConfig } from './redact-containerd.ts'

const maxHostsFiles = 500
/** Maximum number of nodes or images in a list. */
const maxListed = 10_000
const maxHostsFileSizeBytes = 65_536

export interface BundleSources {
  readonly node: OpsClient
  /** Called by each part, so that a configuration error fails only the parts that need the file. */
  readonly readConfig: () => Promise<LoadedConfig>
  readonly config: NodeConfig | undefined
  readonly readRegistries: () => Promise<RegistriesPlan>
  readonly containerdConfig: string | undefined
  /** A file to read in place of the journal. */
  readonly log: string | undefined
}

const json = (value: unknown) => `${JSON.stringify(value, null, 2)}\n`
const defaultCertsDir = '/etc/containerd/certs.d'

/** Lists the contents of a support bundle. */
export function bundleParts(sources: BundleSources): BundlePart[] {
  const { node, config } = sources
  const list = (name: string, read: () => Promise<readonly unknown[]>): BundlePart => ({
    name,
    read: async () => [jsonList(name, await read())],
  })
  const page = (name: string, read: () => Promise<Page<unknown>>): BundlePart => ({
    name,
    async read() {
      const { total, items } = await read()
      return [jsonList(name, items, total)]
    },
  })
  return [
    { name: 'machine.txt', read: (signal) => machineFacts(config, signal) },
    { name: 'status.json', read: async () => json(await node.status()) },
    page('peers.json', () => node.listPeers({ limit: maxListed })),
    page('images.json', () => fetchImagePages(node, maxListed)),
    list('registries.json', () => node.registries()),
    { name: 'transfers.json', read: async () => json(await node.transfers()) },
    { name: 'history.json', read: async () => json(await node.history()) },
    { name: 'activity.json', read: async () => json(await node.activity()) },
    list('events.json', () => Array.fromAsync(node.events({ after: 0, follow: false }))),
    { name: 'metrics.txt', read: () => node.metrics() },
    { name: 'check.txt', read: async () => checkText((await sources.readConfig()).config, sources) },
    { name: 'config.yaml', read: async () => shownYaml((await sources.readConfig()).document) },
    { name: 'mirrors.json', read: async () => json(redactRegistries(await sources.readRegistries())) },
    { name: 'certs.d', read: () => hostsFiles(config?.certsDir ?? defaultCertsDir) },
    { name: 'containerd', read: () => containerdFiles(sources) },
    {
      name: 'log.txt',
      read: (signal) => (sources.log === undefined ? journalText(signal) : logFileText(sources.log)),
    },
  ]
}

async function checkText(config: NodeConfig, { containerdConfig, node }: BundleSources): Promise<string> {
  const lines = await checkNode(config, { containerdConfig, nowMs: Date.now(), ops: node })
  const rows = lines.map(({ what, verdict, detail }) => [what, verdict, detail])
  return formatTable(['check', 'verdict', 'detail'], rows, { width: Number.POSITIVE_INFINITY })
}

/** Returns the parsed registries.yaml, with credentials replaced by flags that show their presence. */
function redactRegistries({ file, entries, hosts, warnings }: RegistriesPlan): object {
  return {
    file,
    mirrors: entries.map(({ registry, endpoints, rewrites }) => ({
      registry,
      endpoints: endpoints.map(({ url }) => withoutPassword(url)),
      rewrites: rewrites.map(({ pattern, replacement }) => ({ pattern, replacement })),
    })),
    configs: Object.entries(hosts).map(([host, { tls, authorization, hasIdentityToken }]) => ({
      host,
      tls,
      hasPassword: authorization !== undefined,
      hasIdentityToken,
    })),
    warnings: warnings.map((warning) => warning.format()),
  }
}

async function hostsFiles(certsDir: string): Promise<BundleFile[]> {
  const files: BundleFile[] = []
  const folders = (await readdir(certsDir).catch(ignoreMissing)) ?? []
  for (const folder of folders.toSorted().slice(0, maxHostsFiles)) {
    const path = join(certsDir, folder, 'hosts.toml')
    const found = await stat(path).catch(() => undefined)
    if (found?.isFile() !== true) continue
    const name = `certs.d/${folder}/hosts.toml`
    if (found.size > maxHostsFileSizeBytes) {
      files.push({ name, text: '', note: `omitted: too large (${found.size} bytes)` })
    } else files.push({ name, text: redactHostsLines(await readFile(path, 'utf8')).join('\n') })
  }
  return files
}

async function containerdFiles({ config, containerdConfig }: BundleSources): Promise<BundleFile[]> {
  const socket = config?.store.type === 'containerd' ? config.store.socket : ''
  const running = await askContainerd(socket).catch(() => undefined)
  return (await findFiles({ socket, file: containerdConfig }, running)).map(({ path, content }) => ({
    name: `containerd${path}`,
    text: `# ${path}; values that may contain secrets are redacted\n${redactContainerdConfig(content)}`,
  }))
}
