// The dashboard and `starling status` both describe the registries' health with this module.

/** @import { UpstreamView } from '../../../base/core/activity-view.ts' */

export const stateLabels = {
  down: 'down',
  'rate-limited': 'under a rate limit',
  'containerd-only': 'reachable only by containerd',
  stalled: 'stalled',
  up: 'up',
  unknown: 'unknown',
}

/** @param {UpstreamView} view */
export const stateNote = ({ state, reason = '' }) => (state === 'unknown' ? 'no recent request' : reason)
