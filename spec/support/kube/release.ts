import { delimiter, join } from 'node:path'
import { condaCache, fetchProgram } from '../conda-programs.ts'
import { runToEnd } from '../processes.ts'
import { findProgram } from '../requirements.ts'

const components = [
  'kube-apiserver',
  'kube-controller-manager',
  'kube-proxy',
  'kube-scheduler',
  'kubelet',
] as const

/** The test clusters set feature gates that earlier versions do not have. */
const oldestVersion = 'v1.34'
const { compare } = new Intl.Collator('en', { numeric: true })

export interface KubernetesRelease {
  /** Such as `v1.34.3`. */
  readonly version: string
  /** The paths of its components. It has kubectl only if one of their directories does. */
  readonly paths: Readonly<Record<(typeof components)[number], string>> & { readonly kubectl?: string }
}

async function versionOf(name: string, path: string): Promise<string | undefined> {
  const args = name === 'kubectl' ? ['version', '--client'] : ['--version']
  const outcome = await runToEnd(path, args).catch(() => undefined)
  return /\bv\d+\.\d+\.\d+\S*/.exec(outcome?.stdout ?? '')?.[0]
}

async function newestInstalled(): Promise<KubernetesRelease | undefined> {
  const dirs = new Set([...(process.env.PATH ?? '').split(delimiter), condaCache])
  const byVersion = new Map<string, Record<string, string>>()
  for (const dir of dirs)
    for (const name of [...components, 'kubectl']) {
      const path = findProgram(join(dir, name))
      const version = path && (await versionOf(name, path))
      if (path && version) byVersion.getOrInsert(version, {})[name] ??= path
    }
  return [...byVersion]
    .filter(
      ([version, paths]) => compare(version, oldestVersion) > 0 && components.every((name) => paths[name]),
    )
    .map(([version, paths]) => ({ version, paths }) as KubernetesRelease)
    .sort((a, b) => compare(b.version, a.version))[0]
}

/**
 * The newest Kubernetes of which `PATH` and the user's cache have every component. Without one, it downloads the newest from
 * conda-forge, or returns the reason to skip the tests.
 */
export async function newestKubernetes(): Promise<KubernetesRelease | { readonly missing: string }> {
  const installed = await newestInstalled()
  if (installed !== undefined) return installed
  const fetched = await fetchProgram('kube-apiserver')
  if ('missing' in fetched) return fetched
  const release = await newestInstalled()
  if (release !== undefined) return release
  throw new Error(`${condaCache} has no complete Kubernetes of ${oldestVersion} or later after the download`)
}
