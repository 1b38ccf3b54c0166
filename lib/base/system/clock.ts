// lib/base/system holds independent adapters for the operating system and Node.js: time, logging, atomic file writes, the
// data directory lock and the thread watchdog. This file implements the clock and randomness ports of lib/base/core.

import { randomBytes } from 'node:crypto'
import type { Clock, Rng } from '../core/ports.ts'

/** The system clock. `monotonicMs` uses CLOCK_MONOTONIC, which does not advance while the machine is suspended. */
export const systemClock: Clock = {
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
}

/** Returns uniform random numbers from a cryptographic generator, so that peer selection is unpredictable. */
export function createSystemRng(): Rng {
  const pool = new Uint32Array(256)
  let used = pool.length
  return {
    next() {
      if (used === pool.length) {
        pool.set(new Uint32Array(Uint8Array.from(randomBytes(pool.byteLength)).buffer))
        used = 0
      }
      const value = pool[used] ?? 0
      used += 1
      return value / 2 ** 32
    },
  }
}
