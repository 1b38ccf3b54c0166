import { missing, podOf, push, recover, registry, runsWeb, web } from './samples.ts'
import type { RegistryState, Step } from './steps.ts'

/** Node 1 has met a rate limit, and has pulled nothing in the healthy minute after it. */
const afterLimit = [...runsWeb, registry('limit'), podOf('guest', web, 1), recover]

const arrivesDuring = (state: RegistryState): Step[] => [
  push(web, 1),
  registry(state),
  podOf('shop', web, 0),
  { type: 'wait', seconds: 70 },
  recover,
  registry('failing'),
  podOf('guest', web, 1),
]

/** Rate limits and refusals that must leave no trace after a healthy minute. */
export const recoverySamples: Readonly<Record<string, readonly Step[]>> = {
  'a pod with the policy Always outlasts a brief limit that follows a healthy minute': [
    ...afterLimit,
    push(web, 1),
    podOf('guest', web, 1, { isBrieflyLimited: true }),
  ],
  'a limit hides no block after a healthy minute': [
    ...runsWeb,
    registry('limit'),
    podOf('guest', { ...web, ...missing }, 1),
    recover,
    registry('blocked'),
    podOf('guest', web, 1, { policy: 'IfNotPresent' }),
  ],
  'a limit costs no back-off in an outage after a healthy minute': [
    ...afterLimit,
    registry('failing'),
    podOf('guest', web, 1),
  ],
  'a build that arrives during a limit is public after a healthy minute': arrivesDuring('anonymous-limit'),
  'a build that arrives during a brief refusal of its public repository is public after a healthy minute': [
    ...runsWeb,
    ...arrivesDuring('locked'),
  ],
}
