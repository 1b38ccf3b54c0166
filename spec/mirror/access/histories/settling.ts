import { eventually, WaitTimeoutError } from '../../../support/eventually.ts'

/** Whether each condition holds, by its description. */
export type Conditions = Readonly<Record<string, boolean>>

/**
 * Lets time pass until all conditions hold together.
 * @throws WaitTimeoutError that names the unmet conditions
 */
export type Until = (check: () => Promise<Conditions>, timeoutMs: number) => Promise<void>

const unmetOf = (conditions: Conditions) =>
  Object.keys(conditions)
    .filter((description) => !conditions[description])
    .join('; ')

export const untilInRealTime: Until = async (check, timeoutMs) => {
  async function allHold(): Promise<true> {
    const unmet = unmetOf(await check())
    if (unmet !== '') throw new Error(unmet)
    return true
  }
  await eventually(allHold, { timeoutMs, intervalMs: 150, what: 'the cluster settles' })
}

export function untilInVirtualTime(pass: (durationMs: number) => Promise<void>): Until {
  return async (check, timeoutMs) => {
    let unmet = ''
    for (let passedMs = 0; passedMs < timeoutMs; passedMs += 1000) {
      await pass(1000)
      unmet = unmetOf(await check())
      if (unmet === '') return
    }
    throw new WaitTimeoutError(timeoutMs, unmet)
  }
}

/** Turns a timeout into a finding, so that it is reported with its seed and steps. Throws any other error. */
export function unsettled<Step>(error: unknown, steps: readonly Step[]) {
  if (!(error instanceof WaitTimeoutError)) throw error
  return { kind: 'unsettled', detail: error.message, steps } as const
}
