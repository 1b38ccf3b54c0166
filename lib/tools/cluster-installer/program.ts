// The program travels in ConfigMaps, which stay outside the Helm release because its record is limited to 1 MiB. The chart's
// load-program.cjs reads this format: Brotli-compressed JSON with a path, a mode and Latin-1 content for each file.

import { hash } from 'node:crypto'
import { globSync, statSync } from 'node:fs'
import { mkdtempDisposable, readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { isDeepStrictEqual } from 'node:util'
import { brotliCompressSync, constants } from 'node:zlib'
import { isSource, packageFileUrl } from '../../base/system/program-files.ts'
import { type KubeObject, nameLabel } from './plan/objects.ts'
import type { ChartValues } from './plan/values.ts'
import type { ClusterTools } from './tools.ts'

const programName = 'starling-program'
/** In Base64, a part stays below 256 KiB, the limit of the annotation in which `kubectl apply` and Argo CD repeat an object. */
const partSizeBytes = 190_000
const runtimeFiles = ['package.json', 'LICENSE', 'THIRD-PARTY.txt', 'bin/starling*', 'lib/**']

export interface PackedProgram {
  /** The SHA-256 of the joined parts, in hexadecimal. */
  readonly digest: string
  readonly parts: readonly Buffer[]
}

const prefixOf = (digest: string) => `${programName}-${digest.slice(0, 16)}-`

/** Packs the running program. A clone is built first. */
export async function packOwnProgram(tools: ClusterTools): Promise<PackedProgram> {
  const root = fileURLToPath(new URL('.', packageFileUrl))
  if (!isSource) return packProgram(root)
  await using dir = await mkdtempDisposable(join(tmpdir(), 'starling-build-'))
  const built = join(dir.path, 'dist')
  await tools.run(process.execPath, [join(root, 'scripts', 'build.ts'), built, '--no-declarations'])
  return await packProgram(built)
}

/** Packs a build. The digest depends only on its content, so that repeating an installation restarts no pod. */
export async function packProgram(dir: string): Promise<PackedProgram> {
  const files: [path: string, mode: number, content: string][] = []
  for (const path of globSync(runtimeFiles, { cwd: dir }).sort()) {
    if (/\.(?:map|ts)$/.test(path) || !statSync(join(dir, path)).isFile()) continue
    files.push([path, path.startsWith('bin/') ? 0o755 : 0o644, await readFile(join(dir, path), 'latin1')])
  }
  const packed = brotliCompressSync(JSON.stringify(files), {
    params: { [constants.BROTLI_PARAM_QUALITY]: 6 },
  })
  const parts = Array.from({ length: Math.ceil(packed.length / partSizeBytes) }, (_, index) =>
    packed.subarray(index * partSizeBytes, (index + 1) * partSizeBytes),
  )
  return { digest: hash('sha256', packed), parts }
}

type ProgramPart = KubeObject & { readonly binaryData?: Readonly<Record<string, string>> }

/** The ConfigMaps are not immutable, because a kubelet would then stop watching them, and no pod would notice their deletion. */
export function programConfigMaps({ digest, parts }: PackedProgram, namespace: string): ProgramPart[] {
  return parts.map((part, index) => ({
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name: prefixOf(digest) + index, namespace, labels: { [nameLabel]: programName } },
    binaryData: { [index]: part.toString('base64') },
  }))
}

/**
 * Creates the missing ConfigMaps, and replaces any whose content differs.
 * @param onMissing called with the names of the missing ones, before they are created
 */
export async function storeProgram(
  tools: ClusterTools,
  program: PackedProgram,
  onMissing?: (names: readonly string[]) => void,
): Promise<void> {
  const namesOf = (parts: readonly ProgramPart[]) => parts.map(({ metadata }) => metadata.name)
  const wanted = programConfigMaps(program, tools.namespace)
  const parts = await tools.findAll<ProgramPart>('configmap', namesOf(wanted))
  const stored = new Map(parts.map(({ metadata, binaryData }) => [metadata.name, binaryData]))
  const needed = wanted.filter(
    ({ metadata, binaryData }) => !isDeepStrictEqual(stored.get(metadata.name), binaryData),
  )
  onMissing?.(namesOf(needed).filter((name) => !stored.has(name)))
  await tools.delete(
    'configmap',
    namesOf(needed).filter((name) => stored.has(name)),
  )
  if (needed.length > 0) await tools.create(needed)
}

/** The names of the ConfigMaps whose program's digest is not in `kept`. */
export const unusedParts = (names: readonly string[], kept: readonly string[]) =>
  names.filter((name) => !kept.some((digest) => name.startsWith(prefixOf(digest))))

/** Deletes every stored program whose digest is not in `kept`. */
export async function prunePrograms(tools: ClusterTools, kept: readonly string[]): Promise<void> {
  await tools.delete('configmap', unusedParts(await storedParts(tools), kept))
}

/** Whether the cluster has every ConfigMap that these values need. */
export async function hasProgram(tools: ClusterTools, { image, program }: ChartValues): Promise<boolean> {
  if (image?.repository || program?.digest === undefined) return true
  const prefix = prefixOf(program.digest)
  return (await storedParts(tools)).filter((name) => name.startsWith(prefix)).length === program.parts
}

async function storedParts(tools: ClusterTools): Promise<string[]> {
  // The table does not include the ConfigMaps' content.
  const table = await tools.kubectl([
    'get',
    'configmaps',
    `--selector=${nameLabel}=${programName}`,
    '--no-headers',
  ])
  return table.match(/^\S+/gm) ?? []
}
