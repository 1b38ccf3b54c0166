import { existsSync } from 'node:fs'
import { type CondaProgram, findOrFetch } from '../conda-programs.ts'
import { findProgram, skipWithout } from '../requirements.ts'
import { type KubernetesRelease, newestKubernetes } from './release.ts'

const companions = ['coredns', 'etcd', 'helm', 'helm3'] as const satisfies readonly CondaProgram[]

/** Debian installs the CNI plugins with containerd, in a directory of its own. */
export const cniDir = ['/usr/lib/cni', '/opt/cni/bin'].find((dir) => existsSync(`${dir}/ptp`))

/** Paths of the cluster's components and clients. */
export type KubePrograms = Readonly<
  Record<(typeof companions)[number] | keyof KubernetesRelease['paths'], string>
>

/** Finds or downloads the programs, or returns the reason to skip the tests that need a cluster. */
export async function findKubernetes(): Promise<KubePrograms | { readonly missing: string }> {
  const missing = skipWithout('root', 'containerd', 'runc', 'docker-registry', 'skopeo', 'kubectl')
  if (missing !== false) return { missing }
  if (!existsSync('/sys/fs/cgroup/memory')) return { missing: 'needs control groups of version 1' }
  if (cniDir === undefined) return { missing: 'not installed: containernetworking-plugins' }
  const release = await newestKubernetes()
  if ('missing' in release) return release
  const paths: Partial<Record<keyof KubePrograms, string>> = {
    kubectl: findProgram('kubectl') ?? '',
    ...release.paths,
  }
  for (const name of companions) {
    const program = await findOrFetch(name)
    if ('missing' in program) return program
    paths[name] = program.path
  }
  return paths as KubePrograms
}
