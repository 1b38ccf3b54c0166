import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { isObject } from '../../base/core/is-object.ts'
import type { Logger, Service } from '../../base/core/ports.ts'
import { StateFile, type StateFormat } from '../../base/system/state-file.ts'
import { every } from '../../base/system/ticker.ts'
import { isSavedPull, type SavedPull } from './saved-pulls.ts'
import { trafficKinds } from './traffic.ts'
import { slotCounters, type TrafficHistory, type TrafficSnapshot } from './traffic-history.ts'

/** A crash loses at most this much counting. */
const saveIntervalMs = 10_000

const hasCounts = (value: unknown, keys: readonly string[]) =>
  isObject(value) && keys.every((key) => Number.isSafeInteger(value[key]) && Number(value[key]) >= 0)

/** One file has both, so that the pulls' offsets match the totals even after a crash. */
type SavedTraffic = TrafficSnapshot & { readonly pulls: readonly SavedPull[] }

const format: StateFormat<SavedTraffic> = {
  what: 'traffic totals',
  maxSizeBytes: 256 * 1024,
  encode: (snapshot) => JSON.stringify({ version: 1, ...snapshot }),
  decode(bytes) {
    const { version, totals, slots, pulls } = JSON.parse(bytes.toString())
    if (version !== 1) throw new Error('unknown format version')
    const hasSlots = Array.isArray(slots) && slots.every((slot) => hasCounts(slot, ['atMs', ...slotCounters]))
    if (!hasSlots || !hasCounts(totals, ['sinceMs', ...trafficKinds])) throw new Error('invalid counters')
    return { totals, slots, pulls: Array.isArray(pulls) ? pulls.filter(isSavedPull) : [] }
  },
}

export interface UnfinishedPulls {
  list(): SavedPull[]
  restore(pulls: readonly SavedPull[]): void
}

/** Restores the history and the unfinished pulls at the start, and saves them after traffic. An idle node writes nothing. */
export function persistTraffic(
  history: TrafficHistory,
  pulls: UnfinishedPulls,
  dataDir: string,
  log: Logger,
): Service {
  const file = new StateFile(join(dataDir, 'traffic'), format, log)
  const current = () => ({ totals: history.totals(), pulls: pulls.list() })
  let saved: unknown = current()
  let stopTimer: (() => void) | undefined

  function saveIfChanged(): void {
    const state = current()
    if (isDeepStrictEqual(state, saved)) return
    saved = state
    void file.save(() => ({ pulls: pulls.list(), ...history.snapshot() }))
  }

  return {
    async start() {
      const snapshot = await file.load()
      if (snapshot !== undefined) history.restore(snapshot)
      pulls.restore(snapshot?.pulls ?? [])
      saved = current()
      stopTimer = every(saveIntervalMs, saveIfChanged)
    },
    async stop() {
      stopTimer?.()
      saveIfChanged()
      await file.settled()
    },
  }
}
