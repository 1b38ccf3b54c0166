import { glob, lstat, readFile } from 'node:fs/promises'
import { dirname, isAbsolute, join } from 'node:path'
import { parse, TomlError } from 'smol-toml'
import { systemErrorCode } from '../../base/core/errors.ts'
import { isK0s, k0sDropInDir, k0sFile, plainFile } from './containerd-files.ts'
import { type ConfigFile, criPlugins, type Table, table } from './cri-settings.ts'

const maxFiles = 64

/** A parsed file together with its source text. */
export interface ConfigText extends ConfigFile {
  readonly text: string
}

interface LoadOptions {
  /** That of the running containerd. */
  readonly dropInDir?: string | undefined
  /** Maps a path on the host to a path in this process. */
  readonly locate?: (path: string) => string
}

/**
 * Reads config.toml and the imports that it names, in containerd's order.
 * @throws Error with a one-line message that names the file; `cause` is set for I/O errors only
 */
export async function readContainerdFiles(file: string): Promise<ConfigText[]> {
  return withImports(await readConfigFile(file), {})
}

/**
 * Reads the files that a running containerd loads, including its default drop-ins. Empty if there are none.
 * @throws Error as `readContainerdFiles` does, unless the main file is missing
 */
export async function readExistingFiles(file: string, options: LoadOptions = {}): Promise<ConfigText[]> {
  const located = options.locate?.(file) ?? file
  if (await lstat(located).catch(() => undefined))
    return withImports(await readConfigFile(file, located), options)
  // Containerd does not start if a file that its command line names is missing. Its defaults have the newest format.
  const files =
    file === plainFile ? await withImports({ path: file, text: '', content: { version: 4 } }, options) : []
  return files.length > 1 ? files : []
}

async function withImports(main: ConfigText, { dropInDir, locate = (path) => path }: LoadOptions) {
  const files = new Map<string, ConfigText>()
  // Even an empty list replaces the default.
  const implied =
    dropInDir && main.content.imports === undefined ? await matchesOf(`${dropInDir}/*.toml`, locate) : []
  const waiting = [main.path, ...implied]
  for (let path = waiting.shift(); path !== undefined && files.size < maxFiles; path = waiting.shift()) {
    if (files.has(path)) continue
    const read = path === main.path ? main : await readConfigFile(path, locate(path))
    files.set(path, implied.includes(path) ? { ...read, isImplied: true } : read)
    for (const wanted of Array.isArray(read.content.imports) ? read.content.imports : []) {
      if (typeof wanted !== 'string') continue
      const full = isAbsolute(wanted) ? wanted : join(dirname(path), wanted)
      if (!full.includes('*')) waiting.push(full)
      else waiting.push(...(await matchesOf(full, locate)))
    }
  }
  return [...files.values()]
}

async function matchesOf(pattern: string, locate: (path: string) => string): Promise<string[]> {
  const dir = pattern.slice(0, pattern.lastIndexOf('/', pattern.indexOf('*')) + 1)
  const names = await Array.fromAsync(glob(pattern.slice(dir.length), { cwd: locate(dir || '.') }))
  return names.map((name) => join(dir, name)).sort()
}

/**
 * Reads the drop-in files of k0s, for a pod. It does not mount the main file, because that directory also holds join tokens.
 * @throws Error as `readContainerdFiles` does
 */
export async function readK0sDropIns(socket: string): Promise<ConfigText[]> {
  if (!isK0s(socket)) return []
  const paths = (await Array.fromAsync(glob(`${k0sDropInDir}/*.toml`))).sort().slice(0, maxFiles)
  return [
    { path: k0sFile, text: '', content: { version: 3 } },
    ...(await Promise.all(paths.map((path) => readConfigFile(path)))),
  ]
}

async function readConfigFile(path: string, located = path): Promise<ConfigText> {
  try {
    const text = await readFile(located, 'utf8')
    return { path, text, content: table(parse(text)) }
  } catch (error) {
    if (!(error instanceof TomlError)) {
      const hint = 'run as root, or specify the file with --containerd-config'
      throw new Error(`${path} cannot be read (${systemErrorCode(error)}); ${hint}`, { cause: error })
    }
    const why = (error.message.split('\n')[0] ?? '').replace(/^Invalid TOML document: /, '')
    throw new Error(
      `${path}:${error.line}:${error.column}: invalid TOML (${why}); containerd cannot start until this is fixed`,
    )
  }
}

/** The file that enables `discard_unpacked_layers`, if any. The last file to set the key wins. */
export function discardedIn(files: readonly ConfigFile[]): string | undefined {
  const specified = files.flatMap(({ path, content }) => {
    const plugins: Table = table(content.plugins)
    const cri = table(plugins[criPlugins.old] ?? plugins[criPlugins.short])
    const value =
      table(plugins[criPlugins.images]).discard_unpacked_layers ??
      table(cri.containerd).discard_unpacked_layers
    return typeof value === 'boolean' ? [{ path, value }] : []
  })
  const last = specified.at(-1)
  return last?.value === true ? last.path : undefined
}

/** `config_path` of the transfer service. */
export function transferConfigPath(files: readonly ConfigFile[]): string | undefined {
  const values = files.map(
    ({ content }) => table(table(content.plugins)['io.containerd.transfer.v1.local']).config_path,
  )
  return values.findLast((value): value is string => typeof value === 'string' && value !== '')
}
