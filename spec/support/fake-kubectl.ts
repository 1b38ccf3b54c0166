import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fakeDaemonSet, fakeNode, fakePod, listOf } from './kube-objects.ts'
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

function filesOf(up: readonly string[], down: readonly string[], facts: FakeFacts): Record<string, string> {
  const { nodes = [], dead = [], unresponsive = [], denied = 'nothing', elsewhere, imagePullPolicy } = facts
  const pods = [...up, ...down].map((node) =>
    fakePod(node, node, up.includes(node) ? 'Running' : 'CrashLoopBackOff', {
      ...(facts.outdated?.includes(node) && { hash: 'old' }),
      ...(imagePullPolicy && { imagePullPolicy }),
    }),
  )
  const [daemonSet, revision] = fakeDaemonSet(
    facts.desired ?? pods.length,
    facts.isPaused ? { nodeName: 'paused.starling.invalid' } : {},
    { namespace: elsewhere, annotations: { 'starling/config-revision': '0123abcd' } },
  )
  const own = elsewhere === undefined ? [daemonSet] : []
  const variables = Object.entries({ nodes, dead, unresponsive, denied })
  return {
    facts: variables.map(([name, value]) => `${name}='${[value].flat().join(' ')}'\n`).join(''),
    'pods.json': listOf(...pods),
    'daemonsets.json': listOf(...own),
    'daemonsets,controllerrevisions,pods.json': listOf(...own, revision, ...pods),
    'all-namespaces.json': listOf(...(elsewhere === null ? [] : [daemonSet])),
    'nodes.json': listOf(
      ...nodes.map((name, index) =>
        fakeNode(name, { architecture: facts.architectures?.[index] ?? 'amd64' }),
      ),
    ),
    // The benchmark of imports also runs the plugin of 0.16.0.
    'pod-lines': up.map((node) => `ready 0 ${node} ${node} current Running\n`).join(''),
  }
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
      get*=go-template*) cat ${dir}/pod-lines ;;
      get*--all-namespaces*) cat ${dir}/all-namespaces.json ;;
      'get nodes --output=name') for node in $nodes; do echo node/$node; done ;;
      *' configmap '*)
        [ ! -e ${dir}/forbidden ] || { echo Forbidden >&2; exit 1; }
        ${process.execPath} ${join(import.meta.dirname, 'fake-config-map.ts')} ${join(dir, 'config-map')} "$@" ;;
      get*) cat ${dir}/$2.json ;;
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
      for (const [name, text] of Object.entries(filesOf(up, down, facts)))
        await writeFile(join(dir, name), text)
    },
    /** The arguments of all calls so far. */
    received: async () => (await readFile(join(dir, 'arguments'), 'utf8').catch(() => '')).split('\n'),
    plugin: (...args: readonly string[]) => runToEnd(pluginFile, args, { env, timeoutMs: 240_000 }),
  }
}
