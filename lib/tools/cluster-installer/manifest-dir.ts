// Reads and writes the directory of `install --output-dir`.

import { globSync } from 'node:fs'
import { mkdir, readdir, readFile, rename, rm, rmdir, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { parseAllDocuments } from 'yaml'
import { describeError, ignoreMissing, StarlingError } from '../../base/core/errors.ts'
import { isObject } from '../../base/core/is-object.ts'
import { agentFile, kustomization, manifestFiles } from './manifest-files.ts'
import type { HelmRelease } from './plan/facts.ts'
import type { DaemonSetObject, KubeObject } from './plan/objects.ts'
import type { ChartValues } from './plan/values.ts'
import { fromYaml, toYaml, updateYaml } from './yaml-text.ts'

/** Identifies the files that a later run may replace. */
const header = '# Written by kubectl starling install --output-dir.'
/** Version 0.9.0 wrote the manifests at the top level. */
const ownFiles = [
  '{values,kustomization,starling,program}.yaml',
  '.fleetignore',
  'agent/{starling,references,kustomization,fleet}.yaml',
  'program-+([0-9])/{program,kustomization,fleet}.yaml',
]
const ownResource = /^(?:\.\/)?(?:starling\.yaml|program\.yaml|agent|program-\d+)\/?$/

export interface ManifestDirContent {
  readonly namespace: string
  readonly values: ChartValues
  readonly objects: readonly KubeObject[]
  readonly program: readonly KubeObject[]
}

/**
 * Reads the release that an earlier run has written.
 * @param runningIn the namespace in which Starling runs from a directory. Kustomize may have replaced the written one.
 * @returns undefined if the directory is missing, or has no release
 * @throws StarlingError USAGE if it is unreadable, belongs to another namespace, or has a foreign file that would be replaced
 */
export async function readManifestDir(
  dir: string,
  namespace: string,
  runningIn?: string,
): Promise<HelmRelease | undefined> {
  try {
    const texts = await readOwnFiles(dir)
    if (!texts.has('values.yaml')) return undefined
    const values = mappingIn(texts, 'values.yaml')
    mappingIn(texts, 'kustomization.yaml')
    const { objects, agent } = manifestsIn(texts)
    const { 'app.kubernetes.io/instance': name, 'app.kubernetes.io/version': version } =
      agent?.metadata.labels ?? {}
    if (agent === undefined || name === undefined || version === undefined)
      throw new Error(`${agentFile} lacks Starling's DaemonSet`)
    const expected = runningIn ?? agent.metadata.namespace
    if (expected !== namespace) throw new Error(`this installation needs --namespace ${expected}`)
    const [registries] = objects.flatMap(({ stringData }) => stringData?.['registries.yaml'] ?? [])
    if (registries === undefined) return { name, version, values }
    const { mirrors } = fromYaml(registries) as ChartValues
    const { image } = agent.spec.template.spec.containers[0]
    return { name, version, values, written: { image, registries: Object.keys(mirrors ?? {}) } }
  } catch (error) {
    throw unusable(dir, error)
  }
}

/** The objects in a directory that `readManifestDir` has accepted. Undefined if it has no release. */
export async function writtenObjects(dir: string): Promise<KubeObject[] | undefined> {
  const { objects, agent } = manifestsIn(await readOwnFiles(dir))
  return agent && objects
}

function manifestsIn(texts: ReadonlyMap<string, string>) {
  const manifests = texts.get(agentFile) ?? texts.get('starling.yaml') ?? ''
  const objects = parseAllDocuments(manifests).flatMap((document) => document.toJS() ?? [])
  const agent: DaemonSetObject | undefined = objects.find(({ kind }) => kind === 'DaemonSet')
  return { objects, agent }
}

async function readOwnFiles(dir: string): Promise<Map<string, string>> {
  // A glob would hide that the path is a file, or unreadable.
  await readdir(dir).catch(ignoreMissing)
  const texts = new Map<string, string>()
  for (const path of globSync(ownFiles, { cwd: dir }).sort()) {
    const text = await readFile(join(dir, path), 'utf8')
    if (!text.includes(header)) throw new Error(`the installer did not write its ${path}`)
    texts.set(path, text)
  }
  return texts
}

function mappingIn(texts: ReadonlyMap<string, string>, path: string): Readonly<Record<string, unknown>> {
  const content = fromYaml(texts.get(path) ?? '{}')
  if (isObject(content)) return content
  throw new Error(`${path} is not a mapping`)
}

/**
 * Writes a Kustomize base. The top-level values.yaml and kustomization.yaml keep their comments, and the latter its other settings.
 * Other files in the directory stay.
 * @throws StarlingError USAGE
 */
export async function writeManifestDir(
  dir: string,
  { namespace, values, objects, program }: ManifestDirContent,
): Promise<void> {
  try {
    const before = await readOwnFiles(dir)
    const generated = manifestFiles(namespace, objects, program)
    const edited = mappingIn(before, 'kustomization.yaml')
    const added = [edited.resources ?? []].flat().filter((path) => !ownResource.test(String(path)))
    const resources = [...new Set(generated.keys().map(dirname)), ...added]
    const editable = (path: string, note: string, content: object) =>
      [path, editableText(before.get(path), `${header} ${note}`, content)] as const
    // `values.yaml` is last, so that a directory with it also has the manifests.
    const texts = new Map([
      ...generated
        .entries()
        .map(([path, all]) => [path, `${header} Do not edit.\n${all.map(toYaml).join('---\n')}`] as const),
      ['.fleetignore', `${header} Only the subdirectories are bundles.\n*\n`],
      editable('kustomization.yaml', 'It keeps your additions.', { ...kustomization, ...edited, resources }),
      editable('values.yaml', 'Run it again after an edit.', values),
    ])
    for (const [path, text] of texts) await replaceFile(join(dir, path), text)
    for (const path of before.keys().filter((one) => !texts.has(one))) {
      await rm(join(dir, path))
      // This fails while the directory has other files.
      await rmdir(dirname(join(dir, path))).catch(() => {})
    }
  } catch (error) {
    throw unusable(dir, error)
  }
}

/** The parser would attach the first line to the first key, which may move or disappear. */
function editableText(before: string | undefined, firstLine: string, content: object): string {
  if (before === undefined) return `${firstLine}\n${toYaml(content)}`
  const start = before.indexOf(header)
  const [line = ''] = /^.*\r?\n?/.exec(before.slice(start)) ?? []
  const body = before.slice(0, start).replace(/^\uFEFF/, '') + before.slice(start + line.length)
  const text = updateYaml(body, content)
  if (text === body && line.startsWith(firstLine)) return before
  return `${firstLine}${line.endsWith('\r\n') ? '\r\n' : '\n'}${text}`
}

async function replaceFile(path: string, text: string): Promise<void> {
  const temporary = join(dirname(path), `.${basename(path)}.new`)
  await mkdir(dirname(path), { recursive: true })
  await writeFile(temporary, text)
  await rename(temporary, path)
}

function unusable(dir: string, error: unknown): StarlingError {
  return new StarlingError('USAGE', `cannot use --output-dir ${dir}: ${describeError(error)}`, {
    hint: 'correct that, or name an empty directory',
  })
}
