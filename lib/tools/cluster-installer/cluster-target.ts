// Kubectl decides which cluster a run uses, and Helm follows. Helm's own search can differ: the kubectl of K3s, k0s and MicroK8s
// has a default kubeconfig of its own. Helm gets the paths of kubectl's files rather than a copy, so no credential is read or
// stored, and credential plugins run as usual.

import { delimiter } from 'node:path'
import { StarlingError } from '../../base/core/errors.ts'

export interface ClusterTarget {
  /** Kubectl's global options, each in the form `--name=value`. */
  readonly options: readonly string[]
  /** The kubeconfig files that kubectl loads. Empty if there are none, as in a pod, or if they are unknown. */
  readonly files: readonly string[]
}

/** Helm's flag for each option of kubectl that selects a cluster or an account. */
const helmFlags: Readonly<Record<string, string>> = {
  '--context': '--kube-context',
  '--kubeconfig': '--kubeconfig',
  '--as': '--kube-as-user',
  '--as-group': '--kube-as-group',
  '-s': '--kube-apiserver',
  '--server': '--kube-apiserver',
  '--certificate-authority': '--kube-ca-file',
  '--tls-server-name': '--kube-tls-server-name',
  '--insecure-skip-tls-verify': '--kube-insecure-skip-tls-verify',
}
/** Options that select neither, and the token, which Helm gets through its environment. */
const withoutFlag =
  /^--?(?:token|v|vmodule|kuberc|request-timeout|cache-dir|disable-compression|match-server-version)$/
/** These variables would give Helm another cluster or account than kubectl. */
const helmVariables = [
  'HELM_KUBEAPISERVER',
  'HELM_KUBEASGROUPS',
  'HELM_KUBEASUSER',
  'HELM_KUBECAFILE',
  'HELM_KUBECONTEXT',
  'HELM_KUBEINSECURE_SKIP_TLS_VERIFY',
  'HELM_KUBETLS_SERVER_NAME',
]

/** The files that kubectl names in its log at verbosity 6, in plain or structured form. */
export function loadedKubeconfigs(log: string): string[] {
  const matches = log.matchAll(/Config loaded from file(?:: +(.+)|" \w+="(.+)")$/gm)
  return [...new Set(matches.map(([, plain, quoted = '']) => plain ?? quoted))]
}

/**
 * The arguments and environment with which Helm reaches `target`.
 * @throws StarlingError USAGE if Helm could end up on another cluster or account
 */
export function helmTargetOf({ options, files }: ClusterTarget): {
  readonly args: readonly string[]
  readonly env: Readonly<Record<string, string>>
} {
  const token = options.findLast((option) => option.startsWith('--token='))?.slice('--token='.length)
  return {
    args: options.flatMap(helmOptionOf),
    env: {
      ...Object.fromEntries(helmVariables.map((name) => [name, ''])),
      HELM_KUBETOKEN: token ?? '',
      ...(files.length > 0 && { KUBECONFIG: files.join(delimiter) }),
    },
  }
}

function helmOptionOf(option: string): string[] {
  const [name = ''] = option.split('=', 1)
  if (Object.hasOwn(helmFlags, name)) return [helmFlags[name] + option.slice(name.length)]
  if (withoutFlag.test(name)) return []
  throw new StarlingError('USAGE', `Helm has no equivalent of ${name}`, {
    hint: 'define a context with it, and pass --context',
  })
}
