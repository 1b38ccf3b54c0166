import {
  chmod,
  lstat,
  mkdir,
  readdir,
  readFile,
  readlink,
  symlink,
  utimes,
  writeFile,
} from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { parse } from 'smol-toml'
import { planHostsChange } from '../../../lib/adapters/hosts-toml/configure.ts'
import { wildcardGaps } from '../../../lib/adapters/hosts-toml/hosts-coverage.ts'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { initTrust } from '../../../lib/cluster/trust/init.ts'
import { tempFolder } from '../../support/temp-folder.ts'

/** By path below `certs.d`. `CA`, `CERT` and `KEY` stand for real PEM files, `-> path` for a link. */
export type Files = Readonly<Record<string, string>>

export const mirror = 'https://127.0.0.1:6443'

/** Creates `certs.d` directories with existing files, and runs `configure` on them. */
export async function startCertsLab() {
  const folder = await tempFolder('takeover')
  await initTrust({ dir: join(folder.path, 'trust'), nodes: [{ name: 'h', addresses: ['127.0.0.1'] }] })
  const trust = (name: string) => join(folder.path, 'trust', 'h', name)
  const read = (name: string) => readFile(trust(name), 'utf8')
  const pem: Files = {
    CA: await read('server-ca.crt'),
    CERT: await read('client.crt'),
    KEY: await read('client.key'),
  }
  const ca = trust('server-ca.crt')
  let count = 0

  async function lay(files: Files, subdirectory = ''): Promise<string> {
    count += 1
    const certsDir = join(folder.path, `certs-${count}`, subdirectory)
    await mkdir(certsDir, { recursive: true })
    for (const [path, text] of Object.entries(files)) {
      const full = join(certsDir, path)
      await mkdir(dirname(full), { recursive: true })
      if (text.startsWith('-> ')) {
        await symlink(text.slice(3), full)
        continue
      }
      await writeFile(full, pem[text] ?? text, { mode: text === 'KEY' ? 0o600 : 0o640 })
      await utimes(full, 1e9, 1e9)
    }
    return certsDir
  }

  /** A generated file is private whenever its original is, so a test of its mode needs originals that everyone can read. */
  async function layReadable(files: Files): Promise<string> {
    const certsDir = await lay(files)
    for (const [path, text] of Object.entries(files))
      if (!text.startsWith('-> ')) await chmod(join(certsDir, path), 0o644)
    return certsDir
  }

  /** The lab's subject is the merging of files, so they get the mirror's second entry only if `more` has `resolveTags: current`. */
  function configOf(certsDir: string, more = '') {
    const tags = more.includes('resolveTags') ? '' : 'resolveTags: true\n'
    const text = `trust: {dir: trust/h}\ncertsDir: ${certsDir}\n${tags}${more}`
    return parseConfig(text, 'c.yaml', { hostname: 'h', folder: folder.path })
  }
  const file = join(folder.path, 'registries.yaml')

  async function configure(
    certsDir: string,
    registries: string,
    more = '',
    dockerDir = '/nowhere',
    isRecent = false,
  ) {
    const config = configOf(certsDir, more)
    const { result, notes, apply } = await planHostsChange({
      askHostsSupport: async () => ({ referrers: isRecent, serverOnly: isRecent }),
      config,
      dockerDir,
      registries: parseRegistries(registries, file),
    })
    await apply()
    const read = async (name: string) =>
      structuredClone(parse(await readFile(join(certsDir, name, 'hosts.toml'), 'utf8')))
    return { ...result, notes: notes.map(({ verdict, error }) => `${verdict}: ${error.format()}`), read }
  }

  const settings = {
    capabilities: ['pull', 'resolve'],
    ca,
    client: [[trust('client.crt'), trust('client.key')]],
    dial_timeout: '1s',
  }
  return {
    path: folder.path,
    ca,
    /** The entry of the node's mirror. */
    entry: { [mirror]: settings },
    /** The same in a file with which nerdctl can log in at the registry. */
    loginEntry: { [mirror]: { ...settings, header: { 'starling-mirror': '1' } } },
    lay,
    layReadable,
    configure,
    configOf,
    /** The status warning about registries that bypass "*". */
    apart: (certsDir: string, registries: string) =>
      wildcardGaps(configOf(certsDir), parseRegistries(registries, file)),
    [Symbol.asyncDispose]: () => folder[Symbol.asyncDispose](),
  }
}

export type CertsLab = Awaited<ReturnType<typeof startCertsLab>>

/** The type, mode and content of every entry under a directory, and the mtime of each file. */
export async function tree(dir: string): Promise<Record<string, string>> {
  const found: Record<string, string> = {}
  for (const path of (await readdir(dir, { recursive: true })).sort()) {
    const full = join(dir, path)
    const { mode, mtimeMs } = await lstat(full)
    const kind = mode & 0o170000
    const content =
      kind === 0o040000 ? '' : kind === 0o120000 ? await readlink(full) : await readFile(full, 'utf8')
    found[path] = `${mode.toString(8)} ${kind === 0o100000 ? mtimeMs : ''} ${content}`
  }
  return found
}
