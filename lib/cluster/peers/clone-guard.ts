import { formatEndpoint, type MemberRecord } from '../../base/core/peer.ts'
import type { Logger, Subscribable } from '../../base/core/ports.ts'
import { createValue } from '../../base/core/value.ts'

/** After this time, a clone rejoins to check whether the original is still running. */
const outForMs = 600_000

/**
 * Detects that two machines use the same keys, as after cloning. The process that started first stays in the cluster.
 */
export interface CloneGuard {
  /** The start of this process, in Unix milliseconds. */
  readonly startedMs: number
  /** Whether the process that signed this record may have started before this one. */
  isEarlier(record: MemberRecord): boolean
  /** Suspends sharing for a while, because the older process with this record is running. */
  yieldTo(first: MemberRecord): void
  /** Combines the guard with the servers' permission to share. */
  sharingAllowed(servers: Subscribable<boolean> | undefined): Subscribable<boolean>
  /** Why sharing is suspended, with the fix, or undefined if it is not. */
  problem(): string | undefined
}

export function createCloneGuard({ log }: { readonly log: Logger }): CloneGuard {
  const startedMs = Math.floor(performance.timeOrigin)
  const problem = createValue<string | undefined>(undefined)
  return {
    startedMs,
    isEarlier: (record) => record.startedMs < startedMs,
    yieldTo({ name, p2p }) {
      if (problem.current() !== undefined) return
      const where = p2p.map(formatEndpoint)[0]
      const text = `this machine has a copy of the keys of ${name}, which runs at ${where}, and shares nothing: set a unique node.name`
      log.error({ node: name, where }, text)
      problem.set(text)
      setTimeout(() => problem.set(undefined), outForMs).unref()
    },
    sharingAllowed(servers) {
      const current = () => problem.current() === undefined && servers?.current() !== false
      return {
        current,
        subscribe(listener) {
          const ends = [problem, servers].map((part) => part?.subscribe(() => listener(current())))
          return () => {
            for (const end of ends) end?.()
          }
        },
      }
    },
    problem: problem.current,
  }
}
