import { existsSync } from 'node:fs'
import { type CondaProgram, findOrFetch } from '../conda-programs.ts'
import { findProgram, skipWithout } from '../requirements.ts'

const fetched = [
  'coredns',
  'etcd',
  'helm',
  'helm3',
  'kube-apiserver',
  'kube-controller-manager',
  'kube-scheduler',
  'kubelet',
] as const satisfies readonly CondaProgram[]

/** Debian installs the CNI plugins with containerd, in a directory of its own. */
export const cniDir = ['/usr/lib/cni', '/opt/cni/bin'].find((dir) => existsSync(`${dir}/ptp`))

/** Paths of the cluster's components and clients. */
export type KubePrograms = Readonly<Record<(typeof fetched)[number] | 'kubectl', string>>

/** Finds or downloads the programs, or returns the reason to skip the tests that need a cluster. */
export async function findKubernetes(): Promise<KubePrograms | { readonly missing: string }> {
  const missing = skipWithout('root', 'containerd', 'runc', 'docker-registry', 'skopeo', 'kubectl')
  if (missing !== false) return { missing }
  if (!existsSync('/sys/fs/cgroup/memory')) return { missing: 'needs control groups of version 1' }
  if (cniDir === undefined) return { missing: 'not installed: containernetworking-plugins' }
  const paths: Partial<Record<keyof KubePrograms, string>> = { kubectl: findProgram('kubectl') ?? '' }
  for (const name of fetched) {
    const program = await findOrFetch(name)
    if ('missing' in program) return program
    paths[name] = program.path
  }
  return paths as KubePrograms
}
