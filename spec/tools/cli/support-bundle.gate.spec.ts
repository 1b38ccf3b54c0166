import assert from 'node:assert/strict'
import { mkdir, readdir, readFile, rename, stat, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { dirname, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { createOpsServer, type OpsServer } from '../../../lib/node/ops/server.ts'
import { fakeNodeView } from '../../node/ops/fake-node-view.ts'
import { recordingLog } from '../../node/ops/recording-log.ts'
import { type TempFolder, tempFolder } from '../../support/temp-folder.ts'
import { runCli, runCliWith } from './run-cli.ts'
import { unpackBundle } from './unpack-bundle.ts'

/** Every test secret contains this marker, so that partial leaks are detected too. */
const piece = 'c0ffee5e'
const mark = piece.repeat(8)
const base64 = (text: string) => Buffer.from(text).toString('base64')
const token = `K10${'ab'.repeat(32)}::node:abcdefghij.${mark}`
/** A secret that has no recognizable format. */
const words = 'correct-horse-battery'

describe('starling support-bundle', () => {
  let folder: TempFolder
  let server: OpsServer
  const secrets = new Set([piece, words, base64(mark).slice(8, 24), base64(words).slice(0, 20)])
  const at = (...names: string[]) => join(folder.path, ...names)

  async function put(file: string, text: string): Promise<void> {
    await mkdir(dirname(file), { recursive: true })
    await writeFile(file, text, { mode: 0o600 })
  }

  before(async () => {
    folder = await tempFolder('bundle')
    const made = await runCli('trust', 'init', '--dir', at('trust'), '--node', 'node-1=127.0.15.1')
    assert.equal(made.code, 0, made.stderr)
    const keys: string[] = []
    await mkdir(at('data'))
    await rename(at('trust', 'node-1'), at('data', 'trust'))
    for (const name of await readdir(at('data', 'trust'))) {
      const text = await readFile(at('data', 'trust', name), 'utf8')
      if (name !== 'psk' && !text.includes('PRIVATE KEY')) continue
      const [longest = ''] = text.split('\n').toSorted((a, b) => b.length - a.length)
      keys.push(longest)
      secrets.add(longest)
    }
    await put(
      at('node.yaml'),
      `node: {name: node-1}
dataDir: data
registries: registries.yaml
certsDir: certs.d
registry: {listen: '127.0.15.1:23411'}
p2p: {listen: '127.0.15.1:23412'}
store: {type: oci-layout, path: store}
images: {dir: images}
ops: {socket: ops.sock}
server: https://127.0.15.9:1
tokenFile: token
`,
    )
    await put(at('token'), `${token}\n`)
    await put(at('data', 'node-password'), `${words.repeat(2)}\n`)
    await put(at('images', 'list.txt'), `https://me:${mark}@r.test/a:1\n`)
    await put(
      at('registries.yaml'),
      `mirrors:
  r.test: {endpoint: ["https://me:${mark}@127.0.15.9:1"]}
configs:
  "127.0.15.9:1": {auth: {username: me, password: ${words}}}
  "127.0.15.9:2": {auth: {auth: "${base64(`me:${words}`)}"}}
  "127.0.15.9:3": {auth: {identity_token: ${mark}}}
`,
    )
    await put(
      at('certs.d', 'r.test', 'hosts.toml'),
      `server = "https://me:${mark}@127.0.15.9:1"
# the password is ${words}
[host."https://127.0.15.9:2"]
  capabilities = ["pull"]
  header = {Authorization = "Basic ${base64(`me:${words}`)}"}
`,
    )
    await put(
      at('managed.yaml'),
      'manageHosts: true\ntrust: {dir: data/trust}\ncertsDir: certs.d\nregistries: mirrors.yaml\n',
    )
    await put(at('mirrors.yaml'), 'mirrors: {generated.test: {}}\n')
    const configured = await runCli('configure', '--config', at('managed.yaml'))
    const generated = await readFile(at('certs.d', 'generated.test', 'hosts.toml'), 'utf8')
    const [, key = ''] = /BEGIN PRIVATE KEY-----\n.*\n(.+)/.exec(generated) ?? []
    assert.ok(key !== '' && !`${configured.stdout}${configured.stderr}`.includes(key))
    secrets.add(key)
    await put(
      at('containerd.toml'),
      `version = 2
imports = []
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "registry.test/pause:3"
[plugins."io.containerd.grpc.v1.cri".registry.mirrors."r.test"]
  endpoint = ["https://me:${mark}@127.0.15.9:1"]
[plugins."io.containerd.grpc.v1.cri".registry.configs."127.0.15.9:1".auth]
  username = "me"
  password = "${words}"
  "${mark}" = 1
[plugins."io.containerd.grpc.v1.cri".registry.headers]
  X-Token = ["${mark}"]
[proxy_plugins.snap]
  address = "/run/snap.sock"
  args = ["--password", "${words}"]
`,
    )
    await put(
      at('node.log'),
      `{"level":"info","msg":"starts"}\nsomebody ran: curl -u me:${words} https://me:${mark}@r.test/v2/ ${token}\n${[mark, base64(`me:${words}`), ...keys].join(' ')}\n`,
    )
    const view = fakeNodeView()
    const problems = [`the image list has https://me:${mark}@r.test/a:1`]
    server = createOpsServer({
      view: { ...view, status: () => ({ ...view.status(), problems }) },
      socket: at('ops.sock'),
      log: recordingLog(),
    })
    await server.start()
  })
  after(async () => {
    await server?.stop()
    await folder?.[Symbol.asyncDispose]()
  })

  const common = () => ['--config', at('node.yaml'), '--containerd-config', at('containerd.toml')]

  it('contains the diagnostics and no secrets', async () => {
    const env = { HTTPS_PROXY: `http://me:${words}@127.0.15.9:3128`, no_proxy: 'localhost' }
    const file = at('bundle.tar.gz')
    const args = ['support-bundle', ...common(), '--log', at('node.log'), '--output', file]
    const run = await runCliWith({ env }, ...args)
    assert.deepEqual([run.code, run.stderr], [0, ''])
    assert.equal((await stat(file)).mode & 0o777, 0o600)
    const files = await unpackBundle(file)
    for (const [name, expected] of Object.entries({
      'machine.txt': /^proxies: +HTTPS_PROXY=http:\/\/…@127\.0\.15\.9:3128$/m,
      'status.json': /"name": "node-1"/,
      'peers.json': /"state":"alive"/,
      'images.json': /"reference":"docker\.io\/library\/alpine:3"/,
      'registries.json': /"registry":"docker\.io"/,
      'transfers.json': /"state": "missed"/,
      'history.json': /"stepMs": 60000/,
      'activity.json': /"answered": 2/,
      'events.json': /^\[/,
      'metrics.txt': /^starling_members/m,
      'check.txt': /^certificates +ok/m,
      'config.yaml': /^dataDir: /m,
      'mirrors.json': /"hasPassword": true/,
      'certs.d/r.test/hosts.toml': /^ {2}capabilities = \["pull"\]$/m,
      'certs.d/generated.test/hosts.toml': /^client = "hosts\.toml"$/m,
      [`containerd${at('containerd.toml')}`]: /^sandbox_image = "registry\.test\/pause:3"$/m,
      'log.txt': /"msg":"starts"[\s\S]*somebody ran/,
    })) {
      assert.match(files.get(name) ?? '', expected, name)
      assert.match(run.stdout, new RegExp(`^${RegExp.escape(name)} +[\\d.]+ \\w*B$`, 'm'))
    }
    assert.match(run.stdout, /bundle\.tar\.gz: .* review it before sharing it$/m)
    assert.ok(secrets.size >= 8)
    for (const [name, text] of [...files, ['standard output', run.stdout] as const]) {
      const loose = [...secrets].filter((secret) => text.includes(secret))
      assert.deepEqual(loose, [], name)
    }
  })

  it('works without a running node, a valid configuration or a log', async () => {
    await put(at('bad.yaml'), `token: ${mark}\nnod: {}\n`)
    const args = ['--config', at('bad.yaml'), '--socket', at('none.sock'), '--log', at('none.log')]
    const run = await runCliWith({ cwd: folder.path }, 'support-bundle', ...args)
    assert.equal(run.code, 0, run.stderr)
    assert.match(
      run.stdout,
      /^status\.json +- +missing: cannot reach the node at .*the socket does not exist/m,
    )
    assert.match(run.stdout, /^config\.yaml +- +missing: .*unknown key "nod"/m)
    assert.match(run.stdout, /^log\.txt +- +missing: .*ENOENT/m)
    const [name = ''] = /^starling-support-\d{8}T\d{6}Z\.tar\.gz/m.exec(run.stdout) ?? []
    const files = await unpackBundle(at(name))
    assert.match(files.get('contents.txt') ?? '', /^machine\.txt +\d+/m)
    assert.ok(![...files.values()].some((text) => text.includes(piece)))
  })

  it('does not wait for a node that hangs', async () => {
    const hanging = createServer(() => {}).listen(at('hangs.sock'))
    try {
      const args = [...common(), '--socket', at('hangs.sock'), '--output', at('hangs.tar.gz')]
      const run = await runCli('support-bundle', ...args)
      assert.equal(run.code, 0, run.stderr)
      assert.match(run.stdout, /^peers\.json +- +missing: .*no response within 4s/m)
      assert.ok((await unpackBundle(at('hangs.tar.gz'))).has('config.yaml'))
    } finally {
      hanging.close()
    }
  })
})
