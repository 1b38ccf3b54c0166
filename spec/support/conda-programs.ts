import { existsSync, rmSync } from 'node:fs'
import { mkdir, mkdtemp, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { onEarlyExit, runOrFail } from './processes.ts'
import { findProgram } from './requirements.ts'
import { installationFailed, mayFetch, testCache } from './test-cache.ts'

/** Programs that are outdated or missing in Debian, and their conda-forge packages. */
const packages = {
  coredns: 'coredns=1',
  'current-kubectl': 'kubernetes-client>=1.34',
  etcd: 'etcd=3',
  gitea: 'gitea=1.25.5',
  helm: 'kubernetes-helm=4',
  helm3: 'kubernetes-helm=3',
  'kube-apiserver': 'kubernetes-server=1.34',
  'kube-controller-manager': 'kubernetes-server=1.34',
  'kube-proxy': 'kubernetes-node=1.34',
  'kube-scheduler': 'kubernetes-server=1.34',
  kubelet: 'kubernetes-node=1.34',
  'oldest-kube-apiserver': 'kubernetes-server=1.25',
} as const

/** Programs that are cached under another name than in their package. */
const packagedNames: Readonly<Record<string, string>> = {
  'current-kubectl': 'kubectl',
  helm3: 'helm',
  'oldest-kube-apiserver': 'kube-apiserver',
}

export type CondaProgram = keyof typeof packages

const cacheDir = testCache('conda-forge')

/** Copies a package's programs into the cache. The package and its download are kept only in a temporary directory. */
async function fetchPackage(manager: string, wanted: string): Promise<void> {
  await mkdir(cacheDir, { recursive: true })
  const dir = await mkdtemp(join(cacheDir, '.fetch-'))
  const forget = onEarlyExit(() => rmSync(dir, { recursive: true, force: true }))
  try {
    const env = { ...process.env, CONDA_PKGS_DIRS: join(dir, 'packages') }
    const channel = ['--override-channels', '--channel', 'conda-forge']
    const words = ['create', '--yes', '--prefix', join(dir, 'root'), ...channel, '--no-deps', wanted]
    await runOrFail(manager, words, { env, timeoutMs: 3 * 60_000 })
    for (const [name, of] of Object.entries(packages))
      if (of === wanted)
        await rename(join(dir, 'root', 'bin', packagedNames[name] ?? name), join(cacheDir, name))
  } finally {
    forget()
    await rm(dir, { recursive: true, force: true })
  }
}

/** Finds an installed program, or downloads it once into the user's cache. Otherwise returns why it is missing. */
export async function findOrFetch(
  name: CondaProgram,
): Promise<{ readonly path: string } | { readonly missing: string }> {
  const kept = join(cacheDir, name)
  const path = findProgram(name) ?? (existsSync(kept) ? kept : undefined)
  if (path !== undefined) return { path }
  if (!mayFetch()) return { missing: `${name} was not fetched` }
  const manager = ['micromamba', 'mamba', 'conda'].map(findProgram).find((found) => found !== undefined)
  if (manager === undefined)
    return { missing: installationFailed(`${name} is missing; install it, micromamba or conda`) }
  try {
    await fetchPackage(manager, packages[name])
    return { path: kept }
  } catch (error) {
    return {
      missing: installationFailed(`${name} can't be fetched: ${String(error).split('\n', 2).join(' ')}`),
    }
  }
}
