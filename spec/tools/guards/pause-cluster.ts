// A kubectl for `pause` and `resume`, whose cluster is a few files. spec/integration/kubernetes-pause* use a real one.

import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { pluginFile } from '../../support/fake-kubectl.ts'
import { runToEnd } from '../../support/processes.ts'
import { scratchDir } from './scene.ts'

const podLines = (...states: readonly string[]) =>
  states
    .map((state, index) => `${state === 'Running' ? '' : 'un'}ready 0 p${index} n${index} 1 ${state}\n`)
    .join('')
export const pods = {
  healthy: podLines('Running', 'Running'),
  oneCrashing: podLines('Running', 'CrashLoopBackOff'),
}

const defaults = {
  /** The DaemonSet's `nodeName` and `nodeSelector`. */
  placement: '',
  /** The agents while `placement` is empty, and otherwise. */
  running: pods.healthy,
  paused: '',
  /** The pods of the withdrawal. */
  tasks: pods.healthy,
  nodes: 'n0 True\nn1 True\n',
  withdraws: 'true',
  /** A verb that the account may not use. */
  denied: 'none',
  health: '{"nodes": []}',
  imports: '{"imports": []}',
  config: '{}',
  /** The program that evaluates templates for local files. The default finds no fields. */
  templates: 'true',
}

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

/** `task` is set if an earlier withdrawal still exists. */
export async function startPauseCluster(t: TestContext, state: Partial<typeof defaults & { task: '' }> = {}) {
  const dir = await scratchDir(t)
  for (const [name, text] of Object.entries({ ...defaults, ...state, kubectl, changes: '' }))
    await writeFile(join(dir, name), text, { mode: 0o755 })
  const env = { PATH: `${dir}:/usr/bin:/bin`, TMPDIR: dir }
  const changes = async () => (await readFile(join(dir, 'changes'), 'utf8')).split('\n').filter(Boolean)
  return {
    env,
    changes,
    async run(line: string) {
      const { code, stderr } = await runToEnd(pluginFile, line.split(' '), { env })
      return { code, stderr, changes: await changes() }
    },
  }
}
