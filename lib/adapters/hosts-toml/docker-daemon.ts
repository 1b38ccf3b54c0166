import { lookup } from 'node:dns/promises'
import { readFile, readlink, stat } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { isObject } from '../../base/core/is-object.ts'
import { decodeBytes } from '../../base/system/decode-text.ts'
import { type DockerSettings, dockerSettingsOf, isInRanges, loopbackRanges } from './docker-rules.ts'

export const dockerPaths = {
  certsDir: '/etc/docker/certs.d',
  configFile: '/etc/docker/daemon.json',
  pidFile: '/run/docker.pid',
} as const

const lookupTimeoutMs = 2_000

/** Whether Docker's `certs.d` is `certsDir`, through a link or a mount. The link's target need not exist yet. */
export async function isReadByDocker(
  certsDir: string,
  dockerDir: string = dockerPaths.certsDir,
): Promise<boolean> {
  const target = await readlink(dockerDir).catch(() => dockerDir)
  if (resolve(dirname(dockerDir), target) === resolve(certsDir)) return true
  const [ours, theirs] = await Promise.all(
    [certsDir, dockerDir].map((dir) => stat(dir).catch(() => undefined)),
  )
  return ours !== undefined && ours.dev === theirs?.dev && ours.ino === theirs.ino
}

/**
 * Reads Docker's registry settings from daemon.json and from the running daemon's flags. Its API is avoided, because a request would
 * start a socket-activated daemon.
 * @throws StarlingError CONFIG_INVALID
 */
export async function readDockerSettings(dockerDir: string = dockerPaths.certsDir): Promise<DockerSettings> {
  const usualFile = join(dirname(dockerDir), basename(dockerPaths.configFile))
  const usual = await readDaemonFile(usualFile)
  const flags = await daemonFlags(stringsOf(usual.pidfile)[0] || dockerPaths.pidFile)
  const file = stringsOf(flags['config-file']).at(-1) ?? usualFile
  const content = file === usualFile ? usual : await readDaemonFile(file)
  return dockerSettingsOf(
    file,
    stringsOf(content['insecure-registries'], flags['insecure-registry']),
    stringsOf(content['registry-mirrors'], flags['registry-mirror']),
  )
}

const stringsOf = (...values: unknown[]) => values.flat().filter((value) => typeof value === 'string')

/** Like Docker, accepts a missing or empty file, and UTF-8 or UTF-16 with a byte order mark. */
async function readDaemonFile(file: string): Promise<Readonly<Record<string, unknown>>> {
  try {
    const content: unknown = JSON.parse(decodeBytes(await readFile(file)).trim() || '{}')
    return isObject(content) ? content : {}
  } catch (error) {
    const code = systemErrorCode(error)
    if (code === 'ENOENT') return {}
    // The parser's message quotes the file, which may contain a proxy's credentials.
    throw new StarlingError(
      'CONFIG_INVALID',
      `cannot read Docker's registry settings (${code ?? 'invalid JSON'})`,
      {
        hint: code === undefined ? 'run dockerd --validate, and correct the file' : 'make the file readable',
        position: { file },
      },
    )
  }
}

/** Empty if the daemon is not running. */
async function daemonFlags(pidFile: string): Promise<Readonly<Record<string, unknown>>> {
  try {
    const dir = `/proc/${Number.parseInt(await readFile(pidFile, 'utf8'), 10)}`
    const [program = '', ...args] = (await readFile(`${dir}/cmdline`, 'utf8')).split('\0')
    // After a crash, another user's process could have the ID, and its flags must not disable TLS verification.
    const user = /^Uid:\s+(\d+)/m.exec(await readFile(`${dir}/status`, 'utf8'))?.[1]
    if (basename(program) !== 'dockerd' || Number(user) !== (await stat(pidFile)).uid) return {}
    const list = { type: 'string', multiple: true } as const
    const options = { 'config-file': list, 'insecure-registry': list, 'registry-mirror': list }
    return parseArgs({ args, options, strict: false }).values
  } catch {
    return {}
  }
}

/** Returns the hosts that Docker treats as insecure: those that it lists, and those with an address in one of its ranges. */
export async function insecureHosts(docker: DockerSettings, hosts: readonly string[]): Promise<Set<string>> {
  const ranges = [...loopbackRanges, ...docker.insecureRanges]
  const insecure = new Set(hosts.filter((host) => docker.insecureHosts.includes(host)))
  const check = async (host: string) => {
    // Docker Hub is never on loopback.
    if (host === 'registry-1.docker.io' && docker.insecureRanges.length === 0) return
    const name = host.replace(/:\d+$/, '').replace(/^\[|\]$/g, '')
    const found = await lookup(name, { all: true }).catch(() => [])
    if (found.some(({ address }) => isInRanges(address, ranges))) insecure.add(host)
  }
  const checks = [...new Set(hosts).difference(insecure)].map(check)
  await Promise.race([Promise.all(checks), delay(lookupTimeoutMs, undefined, { ref: false })])
  return new Set(insecure)
}
