import assert from 'node:assert/strict'
import { closeSync, openSync } from 'node:fs'
import { chmod, mkdir, readdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { Command } from 'commander'
import { LayoutWriter } from '../../lib/adapters/stores/oci-layout/writer.ts'
import { readConfig } from '../../lib/base/config/config-files.ts'
import { describeError } from '../../lib/base/core/errors.ts'
import { createLogger, type RootLogger } from '../../lib/base/system/logger.ts'
import { type RunningNode, startNode } from '../../lib/node/node.ts'
import { createProgram, main } from '../../lib/tools/cli/main.ts'
import { eventually } from '../support/eventually.ts'
import { runToEnd } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'
import { type TempFolder, tempFolder } from '../support/temp-folder.ts'
import { unpackBundle } from '../tools/cli/unpack-bundle.ts'
import { mark, piece, ways, yamlWays } from './broken-files.ts'

const token = `K10${'ab'.repeat(32)}::node:abcdefghij.${mark}`
const coded = Buffer.from(mark).toString('base64').slice(8, 24)

/**
 * These commands modify this machine, run a node (which this test does directly), or print a secret by
 * design.
 */
const notRun = [
  ...['install server', 'install agent', 'uninstall'],
  ...['agent', 'server'],
  ...['token create', 'trust secret', 'dashboard'],
]

const bundledWays = ['as it is', 'a secret alone', 'without quotes', 'secrets as keys', 'a NUL behind it']

/** All subcommands, each with its full path. */
function commandsOf(command: Command, path: readonly string[] = []): string[] {
  if (command.commands.length === 0) return [path.join(' ')]
  return command.commands.flatMap((inner) => commandsOf(inner, [...path, inner.name()]))
}

describe('marked secrets in every file that is read', () => {
  let folder: TempFolder
  let node: RunningNode
  let log: RootLogger
  let logFile = 0
  const lines: string[] = []
  const said: { readonly where: string; readonly text: string }[] = []
  const at = (...names: string[]) => join(folder.path, ...names)
  const config = () => at('node.yaml')

  async function put(file: string, text: string | Buffer, mode = 0o600): Promise<void> {
    await mkdir(dirname(file), { recursive: true })
    await writeFile(file, text)
    await chmod(file, mode)
  }

  async function run(where: string, line: string, ...more: string[]): Promise<void> {
    lines.push(line)
    const parts: string[] = []
    const add = (text: string) => void parts.push(text)
    await main([...line.split(' '), ...more], { write: add, note: add, setExitCode: () => {} })
    said.push({ where: `${where}: ${line}`, text: parts.join('\n') })
  }

  /** A support bundle is slow to collect, so this runs only for some kinds of damage. */
  async function bundle(where: string, file = config(), ...more: string[]): Promise<void> {
    if (!bundledWays.some((way) => where.endsWith(`, ${way}`))) return
    const to = at('bundle.tar.gz')
    await run(where, 'support-bundle --config', file, '--log', at('log'), '--output', to, ...more)
    for (const [name, text] of await unpackBundle(to)) said.push({ where: `${where}: ${name}`, text })
  }

  /** Damages a file in each way, and calls `look` after each one. */
  async function breakAll(
    file: string,
    text: string,
    look: (where: string) => Promise<void>,
    skipped: readonly string[] = [],
  ): Promise<void> {
    const good = await readFile(file).catch(() => undefined)
    for (const [way, change] of Object.entries(ways)) {
      if (skipped.includes(way)) continue
      await put(file, change(text))
      await look(`${file.slice(folder.path.length + 1)}, ${way}`)
    }
    await put(file, good ?? text)
  }

  async function reload(where: string): Promise<void> {
    await node.reload()
    said.push({ where: `${where}: status`, text: JSON.stringify([node.view.status(), node.view.ready()]) })
  }

  /** Tries to start a node that is expected to fail. */
  async function start(where: string, file: string, role: 'agent' | 'server'): Promise<void> {
    try {
      const signal = AbortSignal.timeout(300)
      const started = await startNode(await readConfig(file, role), log, { configFile: file, role, signal })
      await started.stop()
    } catch (error) {
      said.push({ where: `${where}: ${role}`, text: describeError(error) })
    }
  }

  const configText = (name: string, port: number, rest: string) => `node: {name: ${name}}
dataDir: ${name}
registries: registries.yaml
registry: {listen: '127.0.14.1:${port}'}
p2p: {listen: '127.0.14.1:${port + 1}'}
supervisor: {listen: '127.0.14.1:${port + 2}'}
store: {type: oci-layout, path: store}
images: {dir: images}
certsDir: certs.d
ops: {socket: ${name}.sock}
log: {level: debug}
shutdownGrace: 1s
${rest}`

  before(async () => {
    folder = await tempFolder('marks')
    await LayoutWriter.open(at('store'))
    await put(config(), configText('node-1', 23_200, 'embedded-registry: true\nmanageHosts: true\n'))
    await put(at('registries.yaml'), 'mirrors: {r.test: }\n')
    logFile = openSync(at('log'), 'a')
    log = createLogger({ level: 'debug', fd: logFile })
    node = await startNode(await readConfig(config(), 'server'), log, {
      configFile: config(),
      role: 'server',
    })
  })

  after(async () => {
    await node?.stop()
    if (logFile !== 0) closeSync(logFile)
    await folder?.[Symbol.asyncDispose]()
  })

  function assertUnsaid(): void {
    assert.ok(said.length > 5 && said.some(({ text }) => text !== ''))
    const loose = said.splice(0).filter(({ text }) => text.includes(piece) || text.includes(coded))
    const shown = loose.map(({ where, text }) => {
      const found = Math.max(text.indexOf(piece), text.indexOf(coded))
      return `${where}: ${text.slice(Math.max(0, found - 150), found + 40)}`
    })
    assert.deepEqual(shown.slice(0, 20), [])
  }

  async function assertUnlogged(): Promise<void> {
    log.flush()
    const lines = (await readFile(at('log'), 'utf8')).split('\n')
    assert.ok(lines.length > 5)
    const loose = lines.filter((line) => line.includes(piece) || line.includes(coded))
    assert.deepEqual([...new Set(loose)].slice(0, 20), [])
  }

  it('do not leak from registries.yaml', async () => {
    const text = `mirrors:
  r.test:
    endpoint: ["https://me:${mark}@127.0.14.9:1"]
configs:
  "127.0.14.9:1":
    auth:
      username: me
      password: ${mark}
  "127.0.14.9:2":
    auth: {auth: "${Buffer.from(`me:${mark}`).toString('base64')}", identity_token: '${mark}'}
    tls: {key_file: ${at('client.key')}, cert_file: ${at('client.crt')}, ca_file: ${at('ca.crt')}}
`
    for (const name of ['client.key', 'client.crt', 'ca.crt']) await put(at(name), `${mark}\n`)
    await breakAll(at('registries.yaml'), text, async (where) => {
      await run(where, 'config check --config', config())
      await run(where, 'configure --dry-run --config', config())
      await run(where, 'check --config', config())
      await bundle(where)
      await reload(where)
    })
    assertUnsaid()
    await assertUnlogged()
  })

  it('do not leak from config.yaml or a join token file', async () => {
    const joins = configText('node-2', 23_210, `server: "https://127.0.14.9:1"\ntoken: ${token}\n`)
    await breakAll(at('joins.yaml'), joins, async (where) => {
      await run(where, 'config check --config', at('joins.yaml'))
      await run(where, 'config show --config', at('joins.yaml'))
      await bundle(where, at('joins.yaml'))
      await start(where, at('joins.yaml'), 'agent')
    })
    const own = await readFile(config(), 'utf8')
    await breakAll(config(), `${own}token: ${token}\nserver: https://me:${mark}@127.0.14.9:1\n`, reload)
    await put(at('by-file.yaml'), joins.replace(/^token: .*$/m, 'tokenFile: token'))
    const byFile = (where: string) => start(where, at('by-file.yaml'), 'agent')
    await breakAll(at('token'), `${token}\n`, byFile, yamlWays)
    assertUnsaid()
    await assertUnlogged()
  })

  it('do not leak from a foreign hosts.toml', async () => {
    const text = `server = "https://me:${mark}@127.0.14.9:1"
# Authorization = "${mark}"
[host."https://127.0.14.9:2"]
  capabilities = ["pull"]
  header = {Authorization = "Basic ${mark}"}
[host."https://127.0.14.9:3".header]
  Authorization = ["Basic ${Buffer.from(`me:${mark}`).toString('base64')}", "${mark}"]
  x-token = '${mark}'
`
    await breakAll(at('certs.d', 'r.test', 'hosts.toml'), text, async (where) => {
      await run(where, 'configure --dry-run --config', config())
      await run(where, 'cleanup --dry-run --config', config())
      await run(where, 'check --config', config())
      await run(where, 'pull r.test/a:1 --config', config())
      await bundle(where)
    })
    assertUnsaid()
  })

  it("do not leak from containerd's configuration", async () => {
    const file = at('containerd.yaml')
    const store = 'store: {type: containerd, socket: none.sock}'
    await put(file, (await readFile(config(), 'utf8')).replace(/^store:.*$/m, store))
    const text = `version = 2
[plugins."io.containerd.grpc.v1.cri".registry.mirrors."r.test"]
  endpoint = ["https://me:${mark}@127.0.14.9:1"]
[plugins."io.containerd.grpc.v1.cri".registry.configs."127.0.14.9:1".auth]
  username = "me"
  password = "${mark}"
`
    await breakAll(at('containerd.toml'), text, async (where) => {
      await run(where, 'config from-containerd', at('containerd.toml'))
      for (const line of ['check', 'configure --containerd --dry-run', 'cleanup --dry-run'])
        await run(where, `${line} --config`, file, '--containerd-config', at('containerd.toml'))
      await bundle(where, file, '--containerd-config', at('containerd.toml'))
    })
    assertUnsaid()
  })

  it('do not leak from lists in the images directory', async () => {
    const names: string[] = []
    for (const line of [token, `password: ${mark}`, `https://me:${mark}@r.test/a:1`]) {
      const look = async (where: string) => {
        await run(where, 'import --config', config(), at('list.txt'))
        const name = `${names.length}.txt`
        names.push(name)
        await put(at('images', name), await readFile(at('list.txt')))
      }
      // A single word is a valid image name.
      const skipped = [...yamlWays, 'a secret alone', 'without quotes', 'twice over']
      await breakAll(at('list.txt'), `r.test/a:1\n${line}\n`, look, skipped)
    }
    await symlink(at('token'), at('images', 'link.txt'))
    names.push('link.txt')
    const done = () => {
      const known = new Set((node.view.status().imports?.files ?? []).map(({ file }) => file))
      return names.every((name) => known.has(name))
    }
    await eventually(done, { timeoutMs: 60_000 })
    await run('lists', 'status --output json --config', config())
    assertUnsaid()
    await assertUnlogged()
  })

  it('do not leak from trust files, in commands or in a running node', async () => {
    await run('', 'trust init --node node-3=127.0.14.1 --dir', at('trust'))
    const file = at('manual.yaml')
    await put(file, configText('node-3', 23_220, 'trust: {dir: trust/node-3}\n'))
    const issuing = at('issuing.yaml')
    await put(issuing, configText('node-4', 23_230, 'trust: {authority: trust/ca}\n'))
    const looks: Readonly<Record<string, (where: string) => Promise<void>>> = {
      [at('trust', 'node-3')]: async (where) => {
        const to = ['--file', at('kubeconfig')]
        await run(where, 'kubeconfig --server https://127.0.14.1:1 --config', file, ...to)
        await run(where, 'check --config', file)
      },
      [at('trust', 'ca')]: async (where) => {
        await run(where, 'trust init --node node-5 --dir', at('trust'))
        await run(where, 'trust renew node-3 --dir', at('trust'))
        await start(where, issuing, 'agent')
      },
      [at('node-1', 'trust')]: reload,
    }
    for (const [dir, look] of Object.entries(looks)) {
      for (const name of await readdir(dir)) {
        const text = (await readFile(join(dir, name), 'utf8')).replaceAll(/[A-Za-z0-9+/=]{40,}/g, mark)
        await breakAll(join(dir, name), text, look, yamlWays)
      }
    }
    assertUnsaid()
    await assertUnlogged()
  })

  it('do not leak through any command against a running node', async () => {
    for (const line of [
      'status',
      'peers',
      'images',
      'images --pinned',
      'imports',
      'where r.test/a:1',
      'explain r.test/a:1',
      'explain --last',
      'top',
      'events',
      'drain-check node-1',
      'outage r.test',
      'spread r.test/a:1',
      'remove r.test/a:1',
      'token list',
      'token delete abcdefghij',
      'node list',
      'peers release node-9',
      'node revoke node-9',
      'node forget node-9',
      'trust rotation',
      'trust rotate-psk --abort',
      'trust rotate-ca --abort',
      'configure',
      'cleanup',
    ])
      await run('', `${line} --config`, config())
    await run('', 'export r.test/a:1 --config', config(), '--output', `${config()}.tar`)
    // These steps read standard input, so they need their own process.
    for (const [line, request] of [
      ['plugin choose-receiver', { sizeBytes: 2 ** 50 }],
      ['plugin survey', { images: ['r.test/a:1'], allBuilds: [] }],
    ] as const) {
      lines.push(line)
      const words = [...line.split(' '), JSON.stringify(request), '--config', config()]
      const { stdout, stderr } = await runToEnd(process.execPath, [starlingBin, ...words], { input: '' })
      said.push({ where: line, text: stdout + stderr })
    }
    await run('', 'version')
    await run('', 'config schema')
    await run('', 'completion bash')
    await run('', 'complete', 'starling where ')
    assertUnsaid()
    const all = commandsOf(createProgram({ write() {}, note() {}, setExitCode() {} }))
    const forgotten = all.filter((name) => !lines.some((line) => `${line} `.startsWith(`${name} `)))
    assert.deepEqual(forgotten.toSorted(), notRun.toSorted())
  })

  it('do not leak from the state of a server on restart', async () => {
    await node.stop()
    for (const [name, skipped] of [
      ['server/state.json', yamlWays],
      ['node-password', Object.keys(ways).filter((way) => way !== 'a NUL behind it')],
    ] as const) {
      const file = at('node-1', name)
      const text = (await readFile(file, 'utf8')).replaceAll(/[A-Za-z0-9+/=]{40,}/g, mark)
      await breakAll(file, text, (where) => start(where, config(), 'server'), skipped)
    }
    assertUnsaid()
    await assertUnlogged()
  })
})
