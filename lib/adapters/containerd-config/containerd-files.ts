import { access, readFile, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { ignoreMissing, succeeds } from '../../base/core/errors.ts'
import { microk8sFile, microk8sTemplate } from './microk8s.ts'

export const plainFile = '/etc/containerd/config.toml'
const rancherFiles = ['k3s', 'rke2'].map(
  (name) => `/var/lib/rancher/${name}/agent/etc/containerd/config.toml`,
)
/** Talos Linux; its /etc/containerd belongs to a containerd that runs no pods, and is not mounted into them. */
export const talosFile = '/etc/cri/conf.d/cri.toml'
/** Talos merges this file of its machine configuration into `talosFile`. */
export const talosPatchFile = '/etc/cri/conf.d/20-customization.part'
export const k0sFile = '/etc/k0s/containerd.toml'
export const k0sDropInDir = '/etc/k0s/containerd.d'

/** Maps each distribution's socket to its possible configuration files, most likely first. */
const places: readonly (readonly [socket: RegExp, files: readonly string[]])[] = [
  [/^\/run\/containerd\/containerd\.sock$/, [plainFile, ...rancherFiles, talosFile]],
  [/^\/run\/k3s\//, [...rancherFiles, plainFile]],
  [/^\/run\/k0s\//, [k0sFile]],
  [/^\/var\/snap\/microk8s\//, [microk8sFile]],
]

const filesOf = (socket: string) =>
  places.find(([pattern]) => pattern.test(socket.replace(/^\/var\/run\//, '/run/')))?.[1]

/** Candidate configuration files for this socket, most likely first. */
export const containerdConfigFiles = (socket: string): readonly string[] =>
  filesOf(socket) ?? [plainFile, ...rancherFiles, talosFile]

/** Whether the socket belongs to a known distribution. */
export const isKnownSocket = (socket: string): boolean => filesOf(socket) !== undefined

export const isK0s = (socket: string): boolean => filesOf(socket)?.[0] === k0sFile

export const isK0sFile = (file: string): boolean => file === k0sFile || file.startsWith('/run/k0s/')

/** Where a user makes a lasting change to a file that the distribution regenerates, and what to restart, if anything. Undefined for other files. */
export function sourceOfGenerated(
  file: string,
  templates: readonly TemplateFacts[],
): { readonly source: string; readonly service?: string } | undefined {
  // K0s watches its drop-ins, and restarts containerd by itself.
  if (isK0sFile(file)) return { source: `a drop-in file in ${k0sDropInDir}` }
  if (file === microk8sFile) return { source: microk8sTemplate, service: 'MicroK8s' }
  if (file === talosFile) return { source: 'the machine configuration', service: 'the node' }
  if (!file.endsWith('/agent/etc/containerd/config.toml')) return undefined
  const created = `a new ${join(dirname(file), 'config-v3.toml.tmpl')} (config.toml.tmpl with containerd 1.x) that starts with {{ template "base" . }}`
  return { source: templates[0]?.file ?? created, service: 'K3s or RKE2' }
}

export async function firstReadable(files: readonly string[]): Promise<string | undefined> {
  for (const file of files) if (await succeeds(access(file))) return file
  return undefined
}

/** The first file modified after containerd started, using the socket's mtime as the start time. */
export async function changedSince(
  files: readonly { readonly path: string }[],
  socket: string,
): Promise<string | undefined> {
  const startedMs = (await stat(socket).catch(() => undefined))?.mtimeMs ?? Number.POSITIVE_INFINITY
  for (const { path } of files)
    if (((await stat(path).catch(ignoreMissing))?.mtimeMs ?? 0) > startedMs) return path
  return undefined
}

/** Settings found in a K3s or RKE2 template. A Go template is not valid TOML, so it is scanned line by line. */
export interface TemplateFacts {
  readonly file: string
  /** The template includes the default K3s configuration. */
  readonly usesBase: boolean
  readonly configPath: string | undefined
  readonly discardsLayers: boolean
}

export function templateFacts(file: string, text: string): TemplateFacts {
  const lines = text.split('\n').filter((line) => !line.trim().startsWith('#'))
  const value = (key: string) => {
    const pattern = new RegExp(`^\\s*"?${key}"?\\s*=\\s*(.*?)\\s*$`)
    return lines.map((line) => pattern.exec(line)?.[1]).findLast((found) => found !== undefined)
  }
  return {
    file,
    usesBase: lines.some((line) => /\{\{-?\s*template\s+"base"/.test(line)),
    configPath: value('config_path')?.replace(/^["']|["'].*$/g, ''),
    discardsLayers: /^true\b/.test(value('discard_unpacked_layers') ?? ''),
  }
}

/** K3s reads only the first of these that exists. */
const templateNames = ['config-v3.toml.tmpl', 'config.toml.tmpl']

/** Reads the template from which K3s or RKE2 generates `configFile`. Returns at most one. */
export async function readTemplates(configFile: string): Promise<TemplateFacts[]> {
  for (const name of templateNames) {
    const file = join(dirname(configFile), name)
    const text = await readFile(file, 'utf8').catch(() => undefined)
    if (text !== undefined) return [templateFacts(file, text)]
  }
  return []
}
