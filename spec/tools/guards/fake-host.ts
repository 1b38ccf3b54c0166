// The commands for one host. Every path and socket is in a temporary directory, so that even a broken guard cannot change this machine.

import { once } from 'node:events'
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import { join, relative } from 'node:path'
import { after, type TestContext } from 'node:test'
import { readConfig } from '../../../lib/base/config/config-files.ts'
import { version } from '../../../lib/base/system/version.ts'
import type * as machine from '../../../lib/tools/host-installer/machine.ts'
import { writeOciLayout } from '../../support/oci-files.ts'
import { buildImage } from '../../support/oci-image.ts'
import { replaceModule } from '../../support/replace-module.ts'
import { startScripted } from '../../support/scripted-containerd.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { runInProcess, type Scene } from './scene.ts'

const root = await tempFolder('host')
const at = (name: string) => join(root.path, 'files', name)
const [socket, opsSocket] = [join(root.path, 'containerd.sock'), join(root.path, 'ops.sock')]
const configFile = at('config.yaml')
export const imageName = 'registry.test/app:1'
/** A test changes these facts with `t.mock.property`. */
export const hostFacts = {
  hasSystemd: true,
  hasRecord: true,
  hasCopies: false,
  isConfigEdited: false,
  version,
}
let calls: string[] = []
const record = (call: string) => async () => void calls.push(call)

await replaceModule('lib/tools/host-installer/plan.ts', (real) => ({ ...real, configFile }))
await replaceModule<typeof machine>(
  'lib/tools/host-installer/machine.ts',
  ({ readUnitTemplate, checksum }) => ({
    readUnitTemplate,
    checksum,
    mustBeRoot() {},
    readMachine: async () => ({ distribution: 'plain', takenPorts: new Set(), registriesFile: undefined }),
    runningProgram: async () => ({ node: '/opt/node', main: '/opt/starling' }),
    hasSystemd: () => hostFacts.hasSystemd,
    stateOf: async ({ path }) =>
      hostFacts.isConfigEdited && path.endsWith('config.yaml') ? 'other' : 'absent',
    missingFolders: async () => [],
    containerdService: async () => 'containerd',
    systemctl: async (...args) => void calls.push(`systemctl ${args.join(' ')}`),
    writePlanned: record('write a file'),
    removeService: record('remove the service'),
  }),
)
await replaceModule('lib/tools/host-installer/record.ts', () => ({
  dataDir: at('data'),
  readRecord: async () => (hostFacts.hasRecord ? { version: 1, made: [] } : undefined),
  writeRecorded: record('write a file'),
  createRecordedDirectory: record('create a directory'),
  removeRecorded: () => record('remove the files')().then(() => []),
}))
await replaceModule('lib/tools/cli/planned-config.ts', () => ({
  plannedConfig: () => readConfig(configFile),
}))
await replaceModule('lib/adapters/containerd-config/containerd-files.ts', (real) => ({
  ...real,
  containerdConfigFiles: () => [at('config.toml')],
}))
for (const [file, name] of [
  ['timed-pins', 'releaseTimedPins'],
  ['pod-pins', 'releasePodPins'],
  ['prefetch-leases', 'releasePrefetches'],
] as const)
  await replaceModule(`lib/adapters/stores/containerd/${file}.ts`, (real) => ({
    ...real,
    [name]: record(name),
  }))
await replaceModule('lib/adapters/stores/containerd/kept-copies.ts', (real) => ({
  ...real,
  deleteAllCopies: record('deleteAllCopies'),
  hasCopies: async () => hostFacts.hasCopies,
}))
await replaceModule('lib/tools/host-installer/containerd-environment.ts', () => ({
  readContainerdEnvironment: async () => ({ HTTPS_PROXY: 'http://user:secret@proxy.test' }),
}))
export const { main } = await import('../../../lib/tools/cli/main.ts')

export const containerd = await startScripted(socket)
const node = createServer(({ method, url = '' }, response) => {
  const isSurvey = url.endsWith('/imports-survey')
  if (method === 'POST' && !isSurvey) calls.push(url.replace(/.*\//, ''))
  const status = { ready: true, version: hostFacts.version, members: { alive: 2 }, problems: [] }
  response.end(JSON.stringify(isSurvey ? [] : { ...status, state: 'done', images: [], nodes: [] }))
})
await once(node.listen(opsSocket), 'listening')
after(() => {
  containerd.stop()
  node.close().closeAllConnections()
  return root[Symbol.asyncDispose]()
})

const trust = { dir: join(root.path, 'trust', 'a') }
await runInProcess(main, ['trust', 'init', '--dir', join(root.path, 'trust'), '--node', 'a=127.0.0.1'])

async function reset(settings: object = { trust }): Promise<void> {
  await rm(at(''), { recursive: true, force: true })
  await mkdir(at(''))
  const config = {
    store: { socket },
    dataDir: 'data',
    certsDir: 'certs.d',
    registries: 'registries.yaml',
    ops: { socket: opsSocket },
    ...settings,
  }
  await writeFile(configFile, JSON.stringify(config))
  await writeFile(at('registries.yaml'), 'mirrors: {registry.test: {}}')
  await writeFile(at('config.toml'), 'version = 3\n')
  await writeFile(at('token'), `tester.${'0'.repeat(32)}`)
}

async function readFiles(): Promise<Map<string, string>> {
  const files = new Map<string, string>()
  for (const entry of await readdir(at(''), { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name)
    files.set(relative(at(''), path), entry.isFile() ? await readFile(path, 'latin1') : '')
  }
  return files
}

function onHost(prepare: (t: TestContext) => Promise<unknown>, ...command: string[]): Scene {
  return async (t, ...options) => {
    await prepare(t)
    calls = []
    const before = await readFiles()
    const result = await runInProcess(main, [...command, ...options])
    const now = await readFiles()
    const changed = [...new Set([...before.keys(), ...now.keys()])].filter(
      (path) => before.get(path) !== now.get(path),
    )
    return { ...result, changes: [...calls, ...changed] }
  }
}

const config = `--config=${configFile}`
const fresh = () => reset()
const configured = () => reset().then(() => runInProcess(main, ['configure', '--containerd', config]))

async function withRemovedSettings(): Promise<void> {
  await configured()
  const removed = { transfer: { mode: 'auto' }, private: 'auto', resolveTags: { 'registry.test': 'fresh' } }
  await writeFile(
    configFile,
    JSON.stringify({ ...JSON.parse(await readFile(configFile, 'utf8')), ...removed }),
  )
}

async function asServer(): Promise<void> {
  await configured()
  await mkdir(at('data/server'), { recursive: true })
  await writeFile(at('data/server/state.json'), '{}')
}

async function withImport(): Promise<void> {
  await reset({ store: { type: 'oci-layout', path: at('store') } })
  const image = await buildImage({ seed: 'guard', layers: [{ sizeBytes: 10 }] })
  await writeOciLayout(at('store'), [{ name: imageName, image }])
  // Opening the store creates this directory, which any import has left behind.
  await mkdir(at('store/ingest'))
}

export const host = {
  configure: onHost(fresh, 'configure', '--containerd', config),
  cleanup: onHost(configured, 'cleanup', `--pin-socket=${socket}`, config),
  installServer: onHost(() => reset({}), 'install', 'server'),
  installAgent: onHost(
    fresh,
    'install',
    'agent',
    '--server=https://127.0.0.1:1',
    `--token-file=${at('token')}`,
  ),
  installFirst: onHost(() => reset({ ops: { socket: at('absent.sock') } }), 'install', 'server'),
  installWithRemovedKey: onHost(() => reset({ transfer: { mode: 'auto' } }), 'install', 'server'),
  uninstall: onHost(configured, 'uninstall'),
  uninstallWithRemovedKey: onHost(withRemovedSettings, 'uninstall', '--yes'),
  cleanupWithRemovedKey: onHost(withRemovedSettings, 'cleanup', `--pin-socket=${socket}`, config),
  uninstallServer: onHost(asServer, 'uninstall', '--restart-containerd'),
  remove: onHost(withImport, 'remove', imageName, config),
  spread: onHost(fresh, 'spread', imageName, '--output=json', `--socket=${opsSocket}`),
}
