import { closeSync, openSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { askContainerd } from '../../lib/adapters/containerd-config/running-containerd.ts'
import { type ContainerdRelease, releasePath } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { endBy, isRunning, startOwned } from '../support/processes.ts'
import { tempFolder } from '../support/temp-folder.ts'

export interface Effect {
  /** How the configuration affects a CRI pull. */
  readonly pull: 'asks the mirror' | 'passes the mirror by' | 'is not served'
  /** The CRI error that containerd reports. */
  readonly criProblem: string | undefined
}

/** Nothing listens here, so a pull that bypasses the mirror fails immediately. */
const registry = '127.0.0.5:5999'

/** Without a configuration, containerd would also write to /run and /opt. Its program is opened first, because it may be in /opt. */
const enterEtc =
  'mount --bind "$0" /etc/containerd; exec 3<"$(command -v "$1")"; shift; for dir in /run /opt; do mount -t tmpfs tmpfs $dir; done; exec /proc/self/fd/3 "$@"'

/** Keeps containerd from creating directories on the host. A file without a version uses short plugin names. */
function withoutOpt(text: string): string {
  const name = /^version = [2-9]/m.test(text) ? 'io.containerd.internal.v1.opt' : 'opt'
  const line = `disabled_plugins = ["${name}"]`
  return text.includes('disabled_plugins = []')
    ? text.replace('disabled_plugins = []', line)
    : `${line}\n${text}`
}

/**
 * Starts containerd with the given config.toml and pulls an image through CRI. `CERTS` in the text stands for a
 * directory with a hosts.toml. `prepare` may edit the file first.
 * @param isInEtc containerd gets no `--config`, and sees the file's directory as /etc/containerd in a mount namespace
 */
export async function effectOf(
  release: ContainerdRelease,
  text: string,
  prepare?: (file: string, certsDir: string) => Promise<unknown>,
  isInEtc = false,
): Promise<Effect> {
  await using undo = new AsyncDisposableStack()
  const dir = undo.use(await tempFolder('effect')).path
  let asked = false
  const mirror = createServer((_request, response) => {
    asked = true
    response.writeHead(404).end()
  })
  await new Promise<void>((resolve) => mirror.listen(0, '127.0.0.1', resolve))
  undo.defer(() => void mirror.close().closeAllConnections())
  const certsDir = join(dir, 'certs.d')
  await mkdir(join(certsDir, registry), { recursive: true })
  const url = `http://127.0.0.1:${(mirror.address() as AddressInfo).port}`
  const hosts = `server = "http://${registry}"\n[host."${url}"]\ncapabilities = ["pull", "resolve"]\n`
  await writeFile(join(certsDir, registry, 'hosts.toml'), hosts)
  const file = join(dir, 'config.toml')
  await writeFile(file, withoutOpt(text.replaceAll('CERTS', certsDir)))
  await prepare?.(file, certsDir)

  const socket = join(dir, 'c.sock')
  const log = openSync(join(dir, 'log'), 'w')
  const folders = ['--root', join(dir, 'root'), '--state', join(dir, 'state')]
  const program = release.binDir === undefined ? 'containerd' : join(release.binDir, 'containerd')
  const [command = '', ...words] = isInEtc
    ? ['unshare', '--mount', 'sh', '-ec', enterEtc, dir, program]
    : [program, '--config', file]
  const child = startOwned(command, [...words, '--address', socket, ...folders], {
    stdio: ['ignore', log, log],
    env: { ...process.env, PATH: releasePath(release) },
  })
  undo.defer(() => endBy(child, 'SIGKILL'))
  closeSync(log)
  using cri = openCri(socket)
  let error = ''
  const answers = async () => {
    if (!isRunning(child)) throw new Error('containerd ended')
    error = await cri.pull(`${registry}/app:1`).then(String, String)
    return !error.includes('UNAVAILABLE')
  }
  await eventually(answers, { timeoutMs: 20_000, intervalMs: 50, what: 'containerd responds' })
  const { criProblem } = await askContainerd(socket)
  const isServed = !error.includes('UNIMPLEMENTED')
  return {
    pull: !isServed ? 'is not served' : asked ? 'asks the mirror' : 'passes the mirror by',
    criProblem,
  }
}
