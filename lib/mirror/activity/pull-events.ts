import type { RequestReport } from '../../base/core/lookup.ts'
import { isRoutineMiss } from '../../base/core/request-reason.ts'
import { someOf } from '../../base/core/some-of.ts'
import { formatSize } from '../../base/core/units.ts'
import type { NewEvent } from './event-log.ts'
import type { PullListener } from './pull-log.ts'
import { imageName, type PullRecord } from './pull-record.ts'

/**
 * Summarizes the requests of a pull in up to three events: its first fallback to the registry, its first fallback because of a
 * fault, and its end. An event includes a reason only if something is wrong.
 */
export function pullEvents(emit: (event: NewEvent) => void): PullListener {
  return {
    missed(pull, summary, report) {
      if (summary.missed === 1 || summary.firstFault === report)
        emit(missedEvent(pull, 'downloaded from the registry', report))
    },
    paused(pull, { bytes, missed, tagMiss, broken, from }) {
      const subject = imageName(pull, pull.tag)
      const [failure] = broken.values()
      if (failure !== undefined) {
        const { reason, reasonCode } = failure
        const text = `${subject} was interrupted after ${formatSize(bytes)}: ${reason}`
        emit({ kind: 'pull', code: 'broken', subject, reasonCode, text })
      } else if (bytes > 0) {
        const sources = from.size === 0 ? 'this node' : someOf([...from], 3)
        const rest =
          missed === 0 ? '' : `; ${missed} ${missed === 1 ? 'part' : 'parts'} downloaded from the registry`
        const text = `${subject}: ${formatSize(bytes)} from ${sources}${rest}`
        emit({ kind: 'pull', code: 'done', subject, text })
      } else if (missed === 0 && tagMiss !== undefined) {
        emit(missedEvent(pull, 'tag requested from the registry', tagMiss))
      }
    },
  }
}

function missedEvent(pull: PullRecord, action: string, { reason, reasonCode }: RequestReport): NewEvent {
  const subject = imageName(pull, pull.tag)
  const text = `${subject}: ${action}${isRoutineMiss(reasonCode) ? '' : `; ${reason}`}`
  return { kind: 'pull', code: 'missed', subject, reasonCode, text }
}
