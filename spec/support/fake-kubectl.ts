import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { runToEnd } from './processes.ts'
import { starlingBin } from './starling-program.ts'

export const pluginFile = join(dirname(starlingBin), 'kubectl-starling')

/** The facts of a cluster, besides its pods. */
export interface FakeFacts {
  /** The DaemonSet's number of pods. By default, each pod is desired. */
  readonly desired?: number
  readonly nodes?: readonly string[]
  /** Of the nodes, in their order. */
  readonly architectures?: readonly string[]
  readonly outdated?: readonly string[]
  /** The nodes whose kubelet refuses connections, although their pod counts as ready. */
  readonly dead?: readonly string[]
  /** The nodes whose kubelet never responds. */
  readonly unresponsive?: readonly string[]
  readonly imagePullPolicy?: string
  readonly isPaused?: boolean
  /** The namespace of the DaemonSet, if it is not the plugin's. Null if there is none. */
  readonly elsewhere?: string | null
  /** A resource that the account may not list. */
  readonly denied?: string
}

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
    . ${dir}/facts
    case " $* " in *" $denied "*) echo Forbidden >&2; exit 1 ;; esac
    case $* in
      get*' pods '*) cat ${dir}/pods ;;
      get*--all-namespaces*) echo $elsewhere ;;
      get*' daemonsets '*) [ -z "$absent" ] || exit 0
        case $* in
          *config-revision*) echo 0123abcd ;;
          *nodeName*) echo $placement ;;
          *) echo $desired ;;
        esac ;;
      *imagePullPolicy*) echo $policy ;;
      *architecture*) echo $architectures ;;
      'get nodes '*) for node in $nodes; do echo node/$node; done ;;
      get*' controllerrevisions '*) echo current ;;
      *' configmap '*)
        [ ! -e ${dir}/forbidden ] || { echo Forbidden >&2; exit 1; }
        ${process.execPath} ${join(import.meta.dirname, 'fake-config-map.ts')} ${join(dir, 'config-map')} "$@" ;;
      logs*)
        case " $dead " in *" $2 "*) echo 'connection refused' >&2; exit 1 ;; esac
        case " $unresponsive " in *" $2 "*) exec sleep 600 ;; esac
        echo "log of $2" ;;
      port-forward*) echo $$ >${dir}/forwarder; echo Forwarding; exec sleep 600 ;;
      exec*)
        while [ "$1" != --container=starling ]; do pod=$1; shift; done
        shift 3
        ${starling} ;;
    esac`
  await writeFile(join(dir, 'kubectl'), script, { mode: 0o755 })
  const env = { ...process.env, PATH: `${dir}:${process.env.PATH}`, TMPDIR: dir }
  return {
    env,
    async setPods(up: readonly string[], down: readonly string[] = [], facts: FakeFacts = {}): Promise<void> {
      const line = (node: string) =>
        `${up.includes(node) ? 'ready' : 'unready'} 0 ${node} ${node} ${facts.outdated?.includes(node) ? 'old' : 'current'} ${up.includes(node) ? 'Running' : 'CrashLoopBackOff'}\n`
      await writeFile(join(dir, 'pods'), [...up, ...down].map(line).join(''))
      const variables = {
        ...facts,
        desired: facts.desired ?? up.length + down.length,
        denied: facts.denied ?? 'nothing',
        absent: facts.elsewhere === undefined ? '' : 'true',
        placement: facts.isPaused ? 'paused.starling.invalid' : '',
        policy: facts.imagePullPolicy,
      }
      const lines = Object.entries(variables).map(
        ([name, value]) => `${name}='${[value].flat().join(' ')}'\n`,
      )
      await writeFile(join(dir, 'facts'), lines.join(''))
    },
    /** The arguments of all calls so far. */
    received: async () => (await readFile(join(dir, 'arguments'), 'utf8').catch(() => '')).split('\n'),
    plugin: (...args: readonly string[]) => runToEnd(pluginFile, args, { env, timeoutMs: 240_000 }),
  }
}
