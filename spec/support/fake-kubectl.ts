import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { runToEnd } from './processes.ts'
import { projectDir } from './project.ts'

export const pluginFile = join(projectDir, 'bin', 'kubectl-starling')

/**
 * Runs the real plugin without Kubernetes. Each pod is named after its node. The ConfigMap of imports is the directory `config-map`,
 * and a file `forbidden` denies access to it.
 * @param starling shell code that takes the place of `starling` in the pod `$pod`
 */
export async function fakeKubectl(dir: string, starling: string) {
  await mkdir(dir, { recursive: true })
  const script = `#!/bin/sh
    printf '%s\\n' "$@" >>${dir}/arguments
    while [ "\${1#-}" != "$1" ]; do shift; done
    case $* in
      get*' pods '*) cat ${dir}/pods ;;
      get*config-revision*) echo 0123abcd ;;
      'get nodes '*) cat ${dir}/nodes ;;
      get*desiredNumberScheduled*) cat ${dir}/desired 2>/dev/null || grep -c . ${dir}/pods ;;
      get*' daemonsets '*) grep -c . ${dir}/pods ;;
      get*' controllerrevisions '*) echo current ;;
      *' configmap '*)
        [ ! -e ${dir}/forbidden ] || { echo Forbidden >&2; exit 1; }
        ${process.execPath} ${join(import.meta.dirname, 'fake-config-map.ts')} ${join(dir, 'config-map')} "$@" ;;
      exec*)
        while [ "$1" != --container=starling ]; do pod=$1; shift; done
        shift 3
        ${starling} ;;
    esac`
  await writeFile(join(dir, 'kubectl'), script, { mode: 0o755 })
  const env = { ...process.env, PATH: `${dir}:${process.env.PATH}`, TMPDIR: dir }
  const line = (node: string, isUp: boolean) =>
    `${isUp ? 'ready' : 'unready'} 0 ${node} ${node} current ${isUp ? 'Running' : 'CrashLoopBackOff'}\n`
  return {
    env,
    setPods: (up: readonly string[], down: readonly string[] = []) =>
      writeFile(join(dir, 'pods'), [...up, ...down].map((node) => line(node, up.includes(node))).join('')),
    /** By default, each pod is desired, and the account may not list Nodes. */
    async setNodes(desired: number, nodes: readonly string[]): Promise<void> {
      await writeFile(join(dir, 'desired'), String(desired))
      await writeFile(join(dir, 'nodes'), nodes.map((node) => `node/${node}\n`).join(''))
    },
    /** The arguments of all calls so far. */
    received: async () => (await readFile(join(dir, 'arguments'), 'utf8')).split('\n'),
    plugin: (...args: readonly string[]) => runToEnd(pluginFile, args, { env, timeoutMs: 240_000 }),
  }
}
