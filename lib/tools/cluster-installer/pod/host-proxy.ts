// Finds containerd's proxy from a pod. Reading a process's environment needs SYS_PTRACE, which AppArmor's default profile denies
// anyway, so this reads the files from which systemd builds that environment. See systemd.exec(5).

import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { proxyVariables } from '../../../base/system/host-proxy-file.ts'
import { onHost } from './host-files.ts'
import { assignmentsIn, valuesOf, variablesIn, wordsIn } from './systemd-syntax.ts'

/** In the order of their precedence. */
const systemdDirs = [
  '/etc/systemd',
  '/run/systemd',
  '/usr/local/lib/systemd',
  '/usr/lib/systemd',
  '/lib/systemd',
]
const maxAncestors = 8
/** A server of K3s or RKE2 adds the cluster's domain and ranges to `NO_PROXY`, and an agent does not. These are their defaults. */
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
    Object.assign(environment, Object.fromEntries(variablesIn((await readOnHost(root, path)) ?? '')))
  }
  const words = valuesOf(service, 'ExecStart').flatMap(wordsIn)
  const isServer = words.find((word) => word === 'server' || word === 'agent') === 'server'
  const passed = /^(?:k3s|rke2|k0s)/.test(unit) ? passedToContainerd(environment, isServer) : environment
  return Object.fromEntries(
    proxyVariables.flatMap((name) => {
      const value = passed[name] || passed[name.toLowerCase()]
      return value ? [[name, value]] : []
    }),
  )
}

/** K3s, RKE2 and k0s start containerd themselves, and remove the prefix `CONTAINERD_` from its variables. */
function passedToContainerd(environment: NodeJS.Dict<string>, isServer: boolean): NodeJS.Dict<string> {
  const { NO_PROXY, no_proxy } = environment
  const hasProxy = Object.keys(environment).some((name) => /_proxy$/i.test(name))
  const exceptions = {
    NO_PROXY: [NO_PROXY, no_proxy, clusterExceptions].filter(Boolean).join(),
    no_proxy: '',
  }
  const own = Object.entries(environment)
    .filter(([name]) => name.startsWith('CONTAINERD_'))
    .map(([name, value]) => [name.replace('CONTAINERD_', ''), value])
  return { ...environment, ...(isServer && hasProxy && exceptions), ...Object.fromEntries(own) }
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

/** Reads a file of systemd's and its drop-ins, in the order in which they apply. */
async function readConfig(root: string, name: string): Promise<string[]> {
  const listed = await Promise.all(
    systemdDirs.map((dir) => readdir(onHost(root, join(dir, `${name}.d`))).catch(() => [])),
  )
  const dropIns = [...new Set(listed.flat())].filter((file) => file.endsWith('.conf')).sort()
  const texts = [name, ...dropIns.map((file) => `${name}.d/${file}`)].map(async (path) => {
    const versions = await Promise.all(systemdDirs.map((dir) => readOnHost(root, join(dir, path))))
    return versions.find((text) => text !== undefined) ?? ''
  })
  return Promise.all(texts)
}
