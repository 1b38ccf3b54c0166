import { createReadStream, existsSync } from 'node:fs'
import { glob, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { isImageList, parseImageList } from '../../base/config/image-list.ts'
import { readYamlStream, type StreamDocument } from '../../base/config/yaml-stream.ts'
import { readAtMost } from '../../base/core/bounded.ts'
import { describeError, StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { isObject } from '../../base/core/is-object.ts'
import { decodeText } from '../../base/system/decode-text.ts'
import { imageProblem, scanImages } from './image-scanner.ts'

/** For all inputs together. Large charts render a few MiB, mostly schemas of custom resources. */
const maxSizeBytes = 32 * 2 ** 20
const manifestName = /\.(?:json|ya?ml)$|^Kustomization$/i

/** One Kubernetes object, or one entry of a list of images. Nothing about its fields has been validated. */
export interface ManifestDocument {
  /** The path, or `standard input`. */
  readonly file: string
  /** The line on which the object, or the list that contains it, starts. */
  readonly line: number
  readonly value: Readonly<Record<string, unknown>>
  /** The entry of a list. `value` then has it as a container. */
  readonly image?: string
}

/** One of several files that the plugin has concatenated on standard input. */
export interface AttachedFile {
  readonly file: string
  readonly sizeBytes: number
}

interface ReadOptions {
  readonly recursive?: boolean | undefined
  readonly stdin?: AsyncIterable<Uint8Array> | undefined
  readonly attached?: readonly AttachedFile[] | undefined
  /** Without it, a URL is an error. */
  readonly download?: (url: string) => Promise<string>
}

/** Reads the objects of all `-f` inputs in order. See `readInputFiles`. */
export async function readManifests(
  inputs: readonly string[],
  options: ReadOptions = {},
): Promise<ManifestDocument[]> {
  const { attached } = options
  return (await readInputFiles(inputs, options)).flatMap(({ file, content }) =>
    attached ? parseAttached(content, attached) : parseManifests(content, file),
  )
}

const isUrl = (input: string) => /^https?:\/\//i.test(input)

/**
 * As with kubectl, an input is a file, a directory, a glob pattern, a comma-separated list of those, or `-` for standard input.
 * @throws StarlingError USAGE naming the file
 */
export async function readInputFiles(
  inputs: readonly string[],
  { recursive = false, stdin, download }: ReadOptions = {},
): Promise<{ file: string; content: Buffer }[]> {
  const paths = new Set<string>()
  for (const input of inputs.flatMap((text) => (existsSync(text) ? text : text.split(',')))) {
    if (download && isUrl(input)) paths.add(input)
    else for (const path of await expandInput(input, recursive).catch(rethrowFor(input))) paths.add(path)
  }
  async function* open(path: string): AsyncIterable<Uint8Array> {
    if (download && isUrl(path)) yield Buffer.from(await download(path))
    else yield* path === '-' ? (stdin ?? process.stdin) : createReadStream(path)
  }
  const files: { file: string; content: Buffer }[] = []
  let remainingBytes = maxSizeBytes
  for (const path of paths) {
    // A URL can contain credentials.
    const file = path === '-' ? 'standard input' : isUrl(path) ? 'URL' : path
    const content = await readInput(open(path), remainingBytes, file).catch(rethrowFor(file))
    remainingBytes -= content.length
    files.push({ file, content })
  }
  return files
}

function parseAttached(content: Buffer, files: readonly AttachedFile[]): ManifestDocument[] {
  let end = 0
  return files.flatMap(({ file, sizeBytes }) => {
    end += sizeBytes
    if (end <= content.length) return parseManifests(content.subarray(end - sizeBytes, end), file)
    throw new StarlingError('USAGE', 'the file arrived incomplete', { hint: 'try again', position: { file } })
  })
}

/**
 * Parses a list of images, YAML or JSON. Lists of objects, such as the output of `kubectl get`, are replaced by their items.
 * @throws StarlingError USAGE with the position of the problem
 */
export function parseManifests(content: string | Uint8Array, file: string): ManifestDocument[] {
  const text = decodeText(content, file, 'USAGE', maxSizeBytes)
  if (isImageList(text))
    return parseImageList(text, file, 'USAGE').map(({ image, line }) => ({
      file,
      line,
      image,
      value: { containers: [{ image }] },
    }))
  const documents = readYamlStream(text, file)
  documents.forEach(rejectHiddenImages)
  return documents.flatMap(({ line, value }) => listItems(value).map((item) => ({ file, line, value: item })))
}

/** Kubectl uses the last value of a repeated key. If that loses an image, the likely cause is a missing `---` or list marker. */
function rejectHiddenImages({ value: document, replaced }: StreamDocument): void {
  if (replaced.length === 0) return
  const visible = new Set(scanImages(document).map(({ image }) => image))
  const kind = isObject(document) ? document.kind : undefined
  for (const { path, owner, key, value, position } of replaced) {
    const restored = path.reduceRight<object>((inner, name) => ({ [name]: inner }), {
      ...owner,
      [key]: value,
    })
    const hidden = scanImages({ kind, ...restored }).find(
      ({ image }) => !visible.has(image) && !imageProblem(image),
    )
    if (hidden === undefined) continue
    const message = `the key ${JSON.stringify(key)} appears twice, which hides the image ${hidden.image}`
    const hint = 'remove one of them, or separate the documents with ---'
    throw new StarlingError('USAGE', message, { reason: 'duplicate', hint, position })
  }
}

function listItems(value: unknown): ManifestDocument['value'][] {
  if (Array.isArray(value)) return value.flatMap(listItems)
  if (!isObject(value)) return []
  return Array.isArray(value.items) ? listItems(value.items) : [value]
}

async function expandInput(input: string, recursive: boolean): Promise<string[]> {
  if (input === '-') return [input]
  if (isUrl(input)) {
    throw new StarlingError('USAGE', '--filename does not download URLs', {
      hint: 'pipe the output of curl -fsSL URL into --filename -',
    })
  }
  const matches = existsSync(input) ? [] : await Array.fromAsync(glob(input))
  const files: string[][] = []
  for (const path of matches.length === 0 ? [input] : matches.toSorted()) {
    files.push((await stat(path)).isDirectory() ? await manifestsIn(path, recursive) : [path])
  }
  if (files.some(({ length }) => length > 0)) return files.flat()
  throw new StarlingError('USAGE', 'the directory contains no .yaml, .yml or .json file', {
    hint: recursive ? undefined : 'use --recursive to read subdirectories',
    position: { file: input },
  })
}

async function manifestsIn(directory: string, recursive: boolean): Promise<string[]> {
  return (await readdir(directory, { recursive, withFileTypes: true }))
    .filter((entry) => (entry.isFile() || entry.isSymbolicLink()) && manifestName.test(entry.name))
    .map(({ parentPath, name }) => join(parentPath, name))
    .toSorted()
}

async function readInput(
  stream: AsyncIterable<Uint8Array>,
  limitBytes: number,
  file: string,
): Promise<Buffer> {
  const content = await readAtMost(stream, limitBytes)
  if (content !== undefined) return content
  throw new StarlingError('USAGE', `the manifests exceed the limit of ${maxSizeBytes / 2 ** 20} MiB`, {
    hint: 'pass only the manifests of the workloads',
    position: { file },
  })
}

function rethrowFor(file: string): (cause: unknown) => never {
  return (cause) => {
    if (cause instanceof StarlingError) throw cause
    const reason = systemErrorCode(cause) === 'ENOENT' ? 'it does not exist' : describeError(cause)
    throw new StarlingError('USAGE', `the file cannot be read: ${reason}`, { position: { file }, cause })
  }
}
