import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { writeDockerArchive } from '../oci-files.ts'
import { runOrFail } from '../processes.ts'
import { projectDir } from '../project.ts'
import { apiServerValues } from './chart.ts'
import type { KubeCluster } from './cluster.ts'
import { starlingImage } from './images.ts'
import type { KubePrograms } from './programs.ts'

/** Runs commands, keeps their variables for the next call, and returns their output. */
export type Shell = (commands: string) => Promise<string>

const quote = (words: readonly string[]) =>
  words.map((word) => `'${word.replaceAll("'", `'\\''`)}'`).join(' ')

/**
 * Creates a user's shell in a clone, with the real kubectl and Helm. Its `ssh` and `scp` enter the cluster's machines. Its
 * `docker` provides `starlingImage`, because `spec/packaging` builds the Dockerfile itself.
 * @param tag the only image that `docker` agrees to build and save
 */
export async function openWorkstation(
  cluster: KubeCluster,
  programs: KubePrograms,
  tag: string,
): Promise<Shell> {
  const [bin, clone] = [join(cluster.dir, 'bin'), join(cluster.dir, 'clone')]
  for (const dir of [bin, clone]) await mkdir(dir)
  for (const name of ['bin', 'deploy', 'Dockerfile']) await symlink(join(projectDir, name), join(clone, name))
  await writeDockerArchive(join(bin, 'image.tar'), tag, await starlingImage())
  const logins = cluster.machines.map(
    (node) => `${node.name} | *@${node.address}) exec ${quote(node.entry())} sh -c "cd /var/lib && $3";;`,
  )
  const platform = `linux/${process.arch === 'x64' ? 'amd64' : process.arch}`
  const scripts = {
    docker: `case "$*" in
      'build --platform ${platform} --tag ${tag} .') test -f Dockerfile && mv ${bin}/image.tar ${bin}/built.tar;;
      "save --output $3 ${tag}") cp ${bin}/built.tar "$3";;
      *) exit 1;;
    esac`,
    scp: 'ssh -T "$(echo "$2" | tr -d "[]:")" "cat >$1" <"$1"',
    ssh: `case $2 in ${logins.join(' ')} *) exit 255;; esac`,
    sudo: 'exec "$@"',
    helm: `[ "$1" != uninstall ] || exec ${programs.helm} "$@"
      exec ${programs.helm} "$@" ${quote(apiServerValues(cluster))}`,
    kubectl: `exec ${programs.kubectl} "$@"`,
  }
  for (const [name, script] of Object.entries(scripts))
    await writeFile(join(bin, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
  const variables = join(bin, 'variables')
  await writeFile(variables, '')
  const env = { PATH: `${bin}:${process.env.PATH}`, HOME: clone, KUBECONFIG: cluster.control.kubeconfig }
  return async (commands) => {
    const script = `. ${variables}\n${commands}\nexport -p >${variables}`
    return (await runOrFail('sh', ['-euac', script], { cwd: clone, env, timeoutMs: 240_000 })).stdout
  }
}
