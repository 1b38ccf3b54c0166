import { rmSync } from 'node:fs'
import { mkdir, mkdtemp, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { onEarlyExit, runOrFail } from './processes.ts'
import { findProgram } from './requirements.ts'
import { installationFailed, mayFetch, testCache } from './test-cache.ts'

/** The components of the newest Kubernetes, which one download fetches together. */
const kubernetes = 'kubernetes-server kubernetes-node'

/** Programs that are outdated or missing in Debian, and their conda-forge packages. */
const packages = {
  coredns: 'coredns=1',
  'current-kubectl': 'kubernetes-client>=1.34',
  etcd: 'etcd=3',
  gitea: 'gitea=1.25.5',
  helm: 'kubernetes-helm=4',
  helm3: 'kubernetes-helm=3',
  'kube-apiserver': kubernetes,
  'kube-controller-manager': kubernetes,
  'kube-proxy': kubernetes,
  'kube-scheduler': kubernetes,
  kubelet: kubernetes,
  'oldest-kube-apiserver': 'kubernetes-server=1.25',
} as const

/** Programs that are cached under another name than in their package. */
const packagedNames: Readonly<Record<string, string>> = {
  'current-kubectl': 'kubectl',
  helm3: 'helm',
  'oldest-kube-apiserver': 'kube-apiserver',
}

export type CondaProgram = keyof typeof packages

export const condaCache = testCache('conda-forge')

/** Copies a package's programs into the cache. The package and its download are kept only in a temporary directory. */
async function fetchPackage(manager: string, wanted: string): Promise<void> {
  await mkdir(condaCache, { recursive: true })
  const dir = await mkdtemp(join(condaCache, '.fetch-'))
  const forget = onEarlyExit(() => rmSync(dir, { recursive: true, force: true }))
  try {
    const env = { ...process.env, CONDA_PKGS_DIRS: join(dir, 'packages') }
    const channel = ['--override-channels', '--channel', 'conda-forge']
    const words = [
      'create',
      '--yes',
      '--prefix',
      join(dir, 'root'),
      ...channel,
      '--no-deps',
      ...wanted.split(' '),
    ]
    await runOrFail(manager, words, { env, timeoutMs: 3 * 60_000 })
    for (const [name, of] of Object.entries(packages))
      if (of === wanted)
        await rename(join(dir, 'root', 'bin', packagedNames[name] ?? name), join(condaCache, name))
  } finally {
    forget()
    await rm(dir, { recursive: true, force: true })
  }
}

type Found = { readonly path: string } | { readonly missing: string }

/** Downloads a program into the user's cache, with the others of its package. Otherwise returns why it is missing. */
export async function fetchProgram(name: CondaProgram): Promise<Found> {
  if (!mayFetch()) return { missing: `${name} was not fetched` }
  const manager = ['micromamba', 'mamba', 'conda'].map(findProgram).find((found) => found !== undefined)
  if (manager === undefined)
    return { missing: installationFailed(`${name} is missing; install it, micromamba or conda`) }
  try {
    await fetchPackage(manager, packages[name])
    return { path: join(condaCache, name) }
  } catch (error) {
    return {
      missing: installationFailed(`${name} can't be fetched: ${String(error).split('\n', 2).join(' ')}`),
    }
  }
}

/** Finds an installed program, or downloads it once. Otherwise returns why it is missing. */
export async function findOrFetch(name: CondaProgram): Promise<Found> {
  const path = findProgram(name) ?? findProgram(join(condaCache, name))
  return path === undefined ? fetchProgram(name) : { path }
}
