// A kubectl for `pause` and `resume`, whose cluster is a few files. spec/integration/kubernetes-pause* use a real one.

import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { pluginFile } from '../../support/fake-kubectl.ts'
import { type FakePodState, fakeDaemonSet, fakeNode, fakePod, listOf } from '../../support/kube-objects.ts'
import { runToEnd } from '../../support/processes.ts'
import { scratchDir } from './scene.ts'

/** The states of the pods on the nodes n0 and n1. */
type Pods = readonly (FakePodState | 'absent')[]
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

const podsIn = (states: Pods) =>
  states.flatMap((state, index) => (state === 'absent' ? [] : fakePod(`p${index}`, `n${index}`, state)))

const kubectl = `#!/bin/sh
  cd "$(dirname "$0")"
  while [ "\${1#-}" != "$1" ]; do shift; done
  [ "$1" != "$(cat denied)" ] || { echo "Forbidden: cannot $1 resource" >&2; exit 1; }
  case $* in
    *'"nodeName":null'*) echo resume >>changes; echo running >state ;;
    patch*) echo pause >>changes; echo paused >state ;;
    create*) echo create >>changes; touch task ;;
    delete*) [ ! -e task ] || { echo delete >>changes; rm task; } ;;
    'get daemonset starling-cleanup '*) [ ! -e task ] || echo '{"metadata": {}}' ;;
    get*=starling-cleanup*) cat tasks ;;
    'get nodes '* | 'get events '* | 'get secret '*) cat $2 ;;
    get*) cat $(cat state)-$2 ;;
    exec*status*) cat health; exit 1 ;;
    exec*imports*) cat imports ;;
  esac`

export async function startPauseCluster(t: TestContext, given: Partial<typeof defaults> = {}) {
  const dir = await scratchDir(t)
  const { pausedBy, running, paused, tasks, hasTask, deadNode, withdraws, ...texts } = {
    ...defaults,
    ...given,
  }
  const annotations = { 'starling/withdraws': String(withdraws) }
  const responses = (state: string, states: Pods, desired: number, placement = {}) => {
    const [daemonSet, revision] = fakeDaemonSet(desired, placement, { annotations })
    return {
      [`${state}-daemonsets`]: listOf(daemonSet),
      [`${state}-pods`]: listOf(...podsIn(states)),
      [`${state}-daemonsets,controllerrevisions,pods`]: listOf(daemonSet, revision, ...podsIn(states)),
    }
  }
  const placement =
    pausedBy === 'value'
      ? { nodeSelector: { 'starling/paused': 'true' } }
      : { nodeName: 'paused.starling.invalid' }
  const files = {
    ...texts,
    ...responses('running', running, 2),
    ...responses('paused', paused, 0, placement),
    ...(hasTask && { task: '' }),
    state: pausedBy === '' ? 'running' : 'paused',
    tasks: listOf(...fakeDaemonSet(2), ...podsIn(tasks)),
    nodes: listOf(...['n0', 'n1'].map((name) => fakeNode(name, { isReady: name !== deadNode }))),
    events: listOf(),
    secret: JSON.stringify({ data: { 'config.yaml': btoa(texts.config) } }),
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
