// A kubectl for `pause` and `resume`, whose cluster is a few files. spec/integration/kubernetes-pause* use a real one.

import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { pluginFile } from '../../support/fake-kubectl.ts'
import { runToEnd } from '../../support/processes.ts'
import { findProgram } from '../../support/requirements.ts'
import { scratchDir } from './scene.ts'

/** The states of the pods on the nodes n0 and n1. */
type Pods = readonly ('Running' | 'CrashLoopBackOff' | 'Terminating' | 'absent')[]
export const pods = {
  healthy: ['Running', 'Running'],
  oneCrashing: ['Running', 'CrashLoopBackOff'],
} as const

const defaults = {
  pausedBy: '' as '' | 'command' | 'value',
  /** The agents before a pause, and during it. */
  running: pods.healthy as Pods,
  paused: [] as Pods,
  /** The pods of the withdrawal. */
  tasks: pods.healthy as Pods,
  /** An earlier withdrawal still exists. */
  hasTask: false,
  deadNode: '',
  withdraws: true,
  /** A verb that the account may not use. */
  denied: 'none',
  health: '{"nodes": []}',
  imports: '{"imports": []}',
  config: '{}',
}

const podLines = (states: Pods) =>
  states
    .map((state, index) =>
      state === 'absent' ? '' : `${state === 'Running' ? '' : 'un'}ready 0 p${index} n${index} 1 ${state}\n`,
    )
    .join('')

const kubectl = `#!/bin/sh
  cd "$(dirname "$0")"
  while [ "\${1#-}" != "$1" ]; do shift; done
  [ "$1" != "$(cat denied)" ] || { echo "Forbidden: cannot $1 resource" >&2; exit 1; }
  case $* in
    annotate*) exec "$(cat templates)" "$@" ;;
    *'"nodeName":null'*) echo resume >>changes; : >placement ;;
    patch*) echo pause >>changes; echo "$*" >placement ;;
    create*manifest*) echo create >>changes; touch task ;;
    delete*) [ ! -e task ] || { echo delete >>changes; rm task; } ;;
    *starling-cleanup*' pods '*) cat tasks ;;
    get*' pods '*) if [ -s placement ]; then cat paused; else cat running; fi ;;
    *starling-cleanup*=name) [ ! -e task ] || echo task ;;
    *observedGeneration*) echo uid 1 2 1 ;;
    *io/version*) echo starling uid 1.0.0 ;;
    *apiVersion*) ;;
    *nodeSelector*) cat placement ;;
    *withdraws*) cat withdraws ;;
    'get nodes'*) cat nodes ;;
    'get secret'*) cat config ;;
    exec*status*) cat health; exit 1 ;;
    exec*imports*) cat imports ;;
  esac`

export async function startPauseCluster(t: TestContext, given: Partial<typeof defaults> = {}) {
  const dir = await scratchDir(t)
  const { pausedBy, running, paused, tasks, hasTask, deadNode, withdraws, ...texts } = {
    ...defaults,
    ...given,
  }
  const files = {
    ...texts,
    placement: { '': '', command: 'paused.starling.invalid', value: '{"starling/paused":"true"}' }[pausedBy],
    running: podLines(running),
    paused: podLines(paused),
    tasks: podLines(tasks),
    ...(hasTask && { task: '' }),
    nodes: `n0 True\nn1 ${deadNode === 'n1' ? 'Unknown' : 'True'}\n`,
    withdraws: String(withdraws),
    templates: 'health' in given ? (findProgram('kubectl') ?? '') : 'true',
  }
  for (const [name, text] of Object.entries({ ...files, kubectl, changes: '' }))
    await writeFile(join(dir, name), text, { mode: 0o755 })
  const env = { PATH: `${dir}:${process.env.PATH}`, TMPDIR: dir }
  const changes = async () => (await readFile(join(dir, 'changes'), 'utf8')).split('\n').filter(Boolean)
  return {
    env,
    changes,
    async run(line: string) {
      const outcome = await runToEnd(pluginFile, line.split(' '), { env })
      return { ...outcome, changes: await changes() }
    },
  }
}
