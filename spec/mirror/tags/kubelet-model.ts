import type { PodFacts, RunningContainer } from '../../../lib/base/core/pods.ts'
import type { TagCheck } from '../../../lib/base/core/tag-check.ts'
import { PullAttempts } from '../../../lib/mirror/tags/pull-attempts.ts'
import { PullRecords } from '../../../lib/mirror/tags/pull-records.ts'

export const name = { registry: 'r.test', repository: 'app', reference: '1' }
export const refused: TagCheck = { state: 'refused', hasCredentials: false, hasLogin: true }
const limited: TagCheck = { state: 'down', problem: 'a rate limit', hasLogin: true }

interface Pod {
  readonly atMs: number
  /** Whether the registry accepts each of its credentials, in the kubelet's order. */
  readonly credentials: readonly boolean[]
}

/** A kubelet that pulls one image at a time, and a containerd whose every try at the registry takes `tryMs`. */
export function createNode({ listsPods = false, tryMs = 100, isLimited = false, isStandalone = false } = {}) {
  const state = {
    nowMs: 0,
    checks: 0,
    rechecks: 0,
    check: isLimited ? limited : refused,
    isLimited,
    hasRecovered: false,
    others: [] as PodFacts[],
    /** Undefined if containerd's containers cannot be listed. */
    running: [] as RunningContainer[] | undefined,
  }
  let waiting: (Pod & { dueMs: number; backOffs: number; index: number })[] = []
  const factsOf = (uid: string, namespace: string, hasFailed: boolean): PodFacts => ({
    namespace,
    name: uid,
    uid,
    pullSecrets: namespace === 'anonymous' ? [] : ['secret'],
    isFinished: false,
    images: [{ name: 'r.test/app:1', isAwaited: true, hasFailed, pullPolicy: 'IfNotPresent' }],
    pullErrors: [],
  })
  const listPods = async () => [
    ...state.others,
    ...waiting
      .filter(({ atMs }) => atMs <= state.nowMs)
      .map(({ index, credentials, backOffs }) => factsOf(`${index}`, `${credentials}`, backOffs > 0)),
  ]
  const attempts = new PullAttempts({
    records: new PullRecords(),
    originalOf: (_, asked) => asked.replace('rewritten/', ''),
    isLimited: () => state.isLimited,
    async isStillLimited() {
      state.rechecks += 1
      return !state.hasRecovered
    },
    isStandalone: async () => isStandalone,
    listPods: listsPods ? listPods : undefined,
    listRunning: async () => state.running ?? Promise.reject(new Error('containerd is down')),
    clock: { monotonicMs: () => state.nowMs, wallMs: () => 0 },
  })
  const asked = { ...name, repository: 'rewritten/app' }
  const check = () =>
    attempts.check(name, async () => {
      state.checks += 1
      return state.check
    })

  async function attempt(isAccepted: boolean) {
    await attempts.observe(asked, 'first', () => check().then(() => ({ found: false })))
    state.nowMs += tryMs
    if (isAccepted) return 'registry'
    state.nowMs += tryMs
    const { found } = await attempts.observe(asked, 'second', async () => {
      await check()
      return { found: await attempts.hasTriedAll(name) }
    })
    if (found) return 'cluster'
    state.nowMs += tryMs
    return undefined
  }

  /** Returns the source of each pod's image, and the number of its back-offs. */
  async function start(...pods: Pod[]): Promise<string[]> {
    const results: string[] = []
    waiting = pods.map((pod, index) => ({ ...pod, index, dueMs: pod.atMs, backOffs: 0 }))
    for (let pod = waiting[0]; pod !== undefined; pod = waiting.sort((a, b) => a.dueMs - b.dueMs)[0]) {
      state.nowMs = Math.max(state.nowMs, pod.dueMs)
      let source: string | undefined
      for (const isAccepted of pod.credentials) source ??= await attempt(isAccepted)
      if (source === undefined && pod.backOffs < 5) pod.dueMs = state.nowMs + 10_000 * 2 ** pod.backOffs++
      else results[waiting.shift()?.index ?? 0] = `${source} ${pod.backOffs}`
    }
    return results
  }
  return { state, attempts, attempt, start, factsOf }
}

export const secrets = (refusedCount: number, ...last: boolean[]) => [
  ...Array(refusedCount).fill(false),
  ...last,
]
