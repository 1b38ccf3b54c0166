import { join } from 'node:path'
import { isObject } from '../../base/core/is-object.ts'
import type { Logger, Service } from '../../base/core/ports.ts'
import { StateFile, type StateFormat } from '../../base/system/state-file.ts'
import { every } from '../../base/system/ticker.ts'
import { trafficKinds } from './traffic.ts'
import { slotCounters, type TrafficHistory, type TrafficSnapshot } from './traffic-history.ts'

/** A crash loses at most this much counting. */
const saveIntervalMs = 10_000

const hasCounts = (value: unknown, keys: readonly string[]) =>
  isObject(value) && keys.every((key) => Number.isSafeInteger(value[key]) && Number(value[key]) >= 0)

const format: StateFormat<TrafficSnapshot> = {
  what: 'traffic totals',
  maxSizeBytes: 256 * 1024,
  encode: (snapshot) => JSON.stringify({ version: 1, ...snapshot }),
  decode(bytes) {
    const { version, totals, slots } = JSON.parse(bytes.toString())
    if (version !== 1) throw new Error('unknown format version')
    const hasSlots = Array.isArray(slots) && slots.every((slot) => hasCounts(slot, ['atMs', ...slotCounters]))
    if (!hasSlots || !hasCounts(totals, ['sinceMs', ...trafficKinds])) throw new Error('invalid counters')
    return { totals, slots }
  },
}

/** Restores the history at the start, and saves it after traffic. An idle node writes nothing. */
export function persistTraffic(history: TrafficHistory, dataDir: string, log: Logger): Service {
  const file = new StateFile(join(dataDir, 'traffic'), format, log)
  let saved = history.totals()
  let stopTimer: (() => void) | undefined

  function saveIfChanged(): void {
    const totals = history.totals()
    if (trafficKinds.every((kind) => totals[kind] === saved[kind])) return
    saved = totals
    void file.save(() => history.snapshot())
  }

  return {
    async start() {
      const snapshot = await file.load()
      if (snapshot !== undefined) history.restore(snapshot)
      saved = history.totals()
      stopTimer = every(saveIntervalMs, saveIfChanged)
    },
    async stop() {
      stopTimer?.()
      saveIfChanged()
      await file.settled()
    },
  }
}
