import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { builtBin } from '../built.ts'
import { runOrFail } from '../processes.ts'
import { projectDir } from '../project.ts'
import { apiServerValues } from './chart.ts'
import type { RunningCluster } from './cluster.ts'
import type { KubePrograms } from './programs.ts'

/** Runs commands, keeps their variables for the next call, and returns their output. */
export type Shell = (commands: string) => Promise<string>

const quote = (words: readonly string[]) =>
  words.map((word) => `'${word.replaceAll("'", `'\\''`)}'`).join(' ')

/**
 * Creates a user's shell in a clone, with the real kubectl and Helm, but without Docker and SSH. The clone already has its
 * dependencies. `kubectl starling` is the plugin of the built package, and `bin/kubectl-starling` that of the sources.
 * `HELM_PROGRAM` selects another Helm. As on a K3s server, `KUBECONFIG` is unset and only kubectl finds the file.
 * @param helmValues arguments that each installation gets
 */
export async function openWorkstation(
  cluster: RunningCluster,
  programs: KubePrograms,
  helmValues = apiServerValues(cluster),
): Promise<Shell> {
  const [bin, clone] = [join(cluster.dir, 'bin'), join(cluster.dir, 'clone')]
  for (const dir of [bin, clone]) await mkdir(dir)
  for (const name of ['bin', 'deploy']) await symlink(join(projectDir, name), join(clone, name))
  await symlink(join(dirname(await builtBin()), 'kubectl-starling'), join(bin, 'kubectl-starling'))
  const scripts = {
    docker: 'exit 127',
    ssh: 'exit 127',
    npm: '[ "$*" = ci ]',
    helm: `case $1 in install | upgrade) set -- "$@" ${quote(helmValues)};; esac
      exec \${HELM_PROGRAM:-${programs.helm}} "$@"`,
    // A pod has no such file.
    kubectl: `[ -n "$KUBECONFIG$KUBERNETES_SERVICE_HOST" ] || export KUBECONFIG=${cluster.control.kubeconfig}
      exec ${programs.kubectl} "$@"`,
  }
  for (const [name, script] of Object.entries(scripts))
    await writeFile(join(bin, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
  const variables = join(bin, 'variables')
  await writeFile(variables, '')
  const env = {
    PATH: process.env.PATH,
    GOGC: process.env.GOGC,
    HOME: clone,
  }
  // Programs do not inherit a function, so this one serves only the typed commands.
  const typedHelm = `helm() { env KUBECONFIG=${cluster.control.kubeconfig} helm "$@"; }`
  return async (commands) => {
    const script = `. ${variables}\nPATH=${bin}:$PATH\n${typedHelm}\n${commands}\nexport -p >${variables}`
    return (await runOrFail('sh', ['-euac', script], { cwd: clone, env, timeoutMs: 300_000 })).stdout
  }
}

/** Runs commands that must exit with `code`, and returns their standard output and error. */
export function failingOutput(shell: Shell, commands: string, code = 1): Promise<string> {
  return shell(`code=0; { ${commands}\n} 2>&1 || code=$?; [ $code = ${code} ]`)
}
