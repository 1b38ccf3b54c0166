// Two nodes with the installer's settings, of which the first has an operator's hosts.toml that leads to a cache.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, globSync, readFileSync, statSync } from 'node:fs'
import { mkdir, rename, rm, writeFile } from 'node:fs/promises'
import { createServer, type IncomingHttpHeaders } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { after, before, beforeEach } from 'node:test'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import type { ContainerdRelease } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings, managedHosts } from '../support/installed.ts'
import { buildImage } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'
import { type Lab, madeUp, registry, startLab, waitHolders } from './containerd-lab.ts'
import { pull } from './private-lab.ts'

export const waits = { timeoutMs: 60_000 }

/** Call inside `describe`. It starts the lab before that suite, and restores the operator's file before each test. */
export function operatorLab(release: ContainerdRelease) {
  let lab: Lab
  let images = 0
  let cacheUrl = ''
  /** A cache without images, so every pull continues to the registry. Starling's own anonymous requests do not count. */
  const cacheRequests: IncomingHttpHeaders[] = []
  const cache = createServer(({ headers }, response) => {
    if (headers['user-agent']?.startsWith('containerd/')) cacheRequests.push(headers)
    response.writeHead(404).end()
  })
  const starling = () => lab.node(0).starling
  const at = (...names: string[]) => join(starling().dir, 'certs.d', ...names)
  const file = () => at(registry, 'hosts.toml')
  const textAt = (path: string) => (existsSync(path) ? readFileSync(path, 'utf8') : '')
  const hasMirror = (path = file()) => textAt(path).includes(starling().registryUrl)
  const ownFile = (password: string) =>
    `server = "https://${registry}"\n\n[host."${cacheUrl}"]\ncapabilities = ["pull", "resolve"]\n[host."${cacheUrl}".header]\nx-token = "${password}"\n`
  const allText = () =>
    globSync(['**/*', '**/.*'], { cwd: at() })
      .flatMap((name) => (statSync(at(name), { throwIfNoEntry: false })?.isFile() ? textAt(at(name)) : []))
      .join()
  const status = () => starling().ops<StatusView>('status')
  const cleanup = () =>
    runOrFail(process.execPath, [starlingBin, 'cleanup', '--config', starling().configFile])

  /** Like Ansible or `sed -i`. */
  async function replace(text: string): Promise<void> {
    await mkdir(at(registry), { recursive: true })
    await writeFile(`${file()}.new`, text)
    await rename(`${file()}.new`, file())
  }
  const sed = (from: string, to: string) => replace(textAt(file()).replaceAll(from, to))

  async function pushNew(): Promise<string> {
    const tag = ++images
    await lab.push(`team/app:${tag}`, await buildImage({ seed: `op-${tag}`, layers: [{ sizeBytes: 1_000 }] }))
    return `${registry}/team/app:${tag}`
  }

  /** Pulls a new image, and returns the passwords that the cache has received. */
  async function passwordsOfPull(): Promise<unknown[]> {
    const name = await pushNew()
    cacheRequests.length = 0
    await pull(lab.node(0), name)
    return [...new Set(cacheRequests.map((headers) => headers['x-token']))]
  }

  async function pullFromPeer(): Promise<void> {
    const name = `${madeUp}/team/app:${++images}`
    await lab.import(1, name, await buildImage({ seed: name, layers: [{ sizeBytes: 1_000 }] }))
    await waitHolders(starling(), name, [lab.node(1).starling.name])
    await eventually(() => pull(lab.node(0), name).then(() => true), waits)
  }

  /** Every pull during `act` must succeed. */
  async function whilePulling(act: () => Promise<void>): Promise<number> {
    const name = await pushNew()
    const failures: string[] = []
    let [count, isDone] = [0, false]
    const fail = (error: unknown) =>
      failures.push(`with the ${starling().bin === starlingBin ? 'current' : 'released'} version: ${error}`)
    const loop = async () => {
      for (; !isDone; count++) await pull(lab.node(0), name).catch(fail)
    }
    const loops = Promise.all([loop(), loop()])
    await act().finally(() => {
      isDone = true
      return loops
    })
    assert.deepEqual(failures, [])
    assert.ok(count > 0)
    return count
  }

  before(async () => {
    await once(cache.listen(0, '127.0.0.1'), 'listening')
    cacheUrl = `http://127.0.0.1:${(cache.address() as AddressInfo).port}`
    lab = await startLab({
      nodes: 2,
      cri: true,
      releaseOf: () => release,
      configure: (config, { dir }) => ({
        ...config,
        ...installedSettings,
        ...managedHosts,
        public: { ...installedSettings.public, repositories: [madeUp] },
        trust: { authority: join(dir, '..', 'trust', 'ca') },
      }),
    })
  })
  after(async () => {
    cache.close().closeAllConnections()
    await lab?.[Symbol.asyncDispose]()
  })
  beforeEach(async () => {
    await starling().stop()
    await rm(at(), { recursive: true, force: true })
    await replace(ownFile('password-0'))
    starling().bin = starlingBin
    await starling().start()
    await eventually(hasMirror, waits)
  })

  const node = (index: number) => lab.node(index)
  const cacheOrigin = () => cacheUrl
  return {
    cacheRequests,
    starling,
    at,
    file,
    textAt,
    hasMirror,
    ownFile,
    allText,
    status,
    cleanup,
    replace,
    sed,
    pushNew,
    passwordsOfPull,
    pullFromPeer,
    whilePulling,
    node,
    cacheOrigin,
  }
}
