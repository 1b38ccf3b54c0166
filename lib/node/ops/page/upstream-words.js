// The dashboard and `starling status` both describe the registries' health with this module.

/** @import { UpstreamView } from '../../../base/core/activity-view.ts' */

export const stateLabels = {
  down: 'down',
  'containerd-only': 'reachable only by containerd',
  up: 'up',
  unknown: 'unknown',
}

/**
 * The reason for a state, without the advice that the list of problems has.
 * @param {UpstreamView} view
 */
export const reasonOf = ({ state, reason = '' }) =>
  state === 'unknown' ? 'no recent request' : reason.replace(/;.*/, '')
