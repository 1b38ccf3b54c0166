// Finds containerd's proxy from a pod. Reading a process's environment needs SYS_PTRACE, which AppArmor's default profile denies
// anyway, so this reads the files from which systemd builds that environment. See systemd.exec(5).

import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parseEnv } from 'node:util'
import { proxyVariables } from '../../../base/system/host-proxy-file.ts'
import { onHost } from './host-files.ts'

/** In the order of their precedence. */
const systemdDirs = [
  '/etc/systemd',
  '/run/systemd',
  '/usr/local/lib/systemd',
  '/usr/lib/systemd',
  '/lib/systemd',
]
const maxAncestors = 8
/** K3s and RKE2 add the cluster's domain and ranges to `NO_PROXY` when they start. These are their defaults. */
const clusterExceptions = '.svc,.cluster.local,10.42.0.0/16,10.43.0.0/16'

const readOnHost = (root: string, path: string) => readFile(onHost(root, path), 'utf8').catch(() => undefined)

/** Returns the proxy variables of the containerd that runs this container. It is empty if that is no service of systemd's. */
export async function readHostProxy(root: string): Promise<Record<string, string>> {
  const unit = await runtimeUnit(root)
  if (unit === undefined) return {}
  const [manager, service] = await Promise.all([
    readConfig(root, 'system.conf'),
    readConfig(root, `system/${unit}`),
  ])
  const environment: NodeJS.Dict<string> = Object.fromEntries(
    [...valuesOf(manager, 'DefaultEnvironment'), ...valuesOf(service, 'Environment')].flatMap(assignmentsIn),
  )
  for (const file of valuesOf(service, 'EnvironmentFile')) {
    const path = file.replace(/^-/, '').replaceAll('%N', unit.replace(/\.service$/, ''))
    Object.assign(environment, parseEnv((await readOnHost(root, path)) ?? ''))
  }
  const pick = (prefix: string): Record<string, string> =>
    Object.fromEntries(
      proxyVariables.flatMap((name) => {
        const value = environment[prefix + name] || environment[prefix + name.toLowerCase()]
        return value ? [[name, value]] : []
      }),
    )
  const common = pick('')
  if (!/^(?:k3s|rke2)/.test(unit)) return common
  // K3s and RKE2 pass a variable with this prefix to containerd alone.
  const own = pick('CONTAINERD_')
  if (Object.keys({ ...common, ...own }).length === 0) return {}
  return { ...common, NO_PROXY: [common.NO_PROXY ?? [], clusterExceptions].flat().join(), ...own }
}

/** The container's shim is one of its ancestors, and stays in the cgroup of containerd's service. */
async function runtimeUnit(root: string): Promise<string | undefined> {
  let pid: string | undefined = 'self'
  for (let count = 0; pid !== undefined && count < maxAncestors; count += 1) {
    const unit = /\/([^/\n]+\.service)$/m.exec((await readOnHost(root, `/proc/${pid}/cgroup`)) ?? '')?.[1]
    if (unit !== undefined) return unit
    pid = /^PPid:\s*(\d+)/m.exec((await readOnHost(root, `/proc/${pid}/status`)) ?? '')?.[1]
  }
  return undefined
}

/** Joins a file of systemd's with its drop-ins, in the order in which they apply. */
async function readConfig(root: string, name: string): Promise<string> {
  const listed = await Promise.all(
    systemdDirs.map((dir) => readdir(onHost(root, join(dir, `${name}.d`))).catch(() => [])),
  )
  const dropIns = [...new Set(listed.flat())].filter((file) => file.endsWith('.conf')).sort()
  const texts = [name, ...dropIns.map((file) => `${name}.d/${file}`)].map(async (path) => {
    const versions = await Promise.all(systemdDirs.map((dir) => readOnHost(root, join(dir, path))))
    return versions.find((text) => text !== undefined) ?? ''
  })
  return (await Promise.all(texts)).join('\n').replaceAll('\\\n', ' ')
}

/** An empty value discards the earlier ones. */
function valuesOf(config: string, key: string): string[] {
  const values = [...config.matchAll(new RegExp(`^[ \\t]*${key}[ \\t]*=(.*)`, 'gm'))].map(([, value = '']) =>
    value.trim(),
  )
  return values.slice(values.lastIndexOf('') + 1)
}

function assignmentsIn(line: string): string[][] {
  const words = line.match(/(?:[^\s"']|"[^"]*"|'[^']*')+/g) ?? []
  return words.map((word) =>
    word
      .replaceAll(/"([^"]*)"|'([^']*)'/g, '$1$2')
      .replaceAll('%%', '%')
      .split(/=(.*)/s, 2),
  )
}
