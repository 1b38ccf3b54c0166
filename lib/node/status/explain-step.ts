import type { ExplainView } from '../../base/core/activity-view.ts'
import type { StepCode } from '../../base/core/explain-codes.ts'

export type Step = ExplainView['steps'][number]

/** Returns the constructor of one kind of step in an explanation. */
export function stepsOf(step: Step['step']) {
  return (state: Step['state'], code: StepCode, text: string): Step => ({ step, state, code, text })
}
