/**
 * Pulls while one node is slow or hung, and on networks where a slow peer is still the best source. They run through CRI
 * with default settings, and by default with a registry that needs credentials. There is no warm-up. If
 * `STARLING_BASELINE` names the `bin/starling.js` of another build, that build is measured in the same run. With
 * `STARLING_KEEP_LOGS=1`, the nodes log at debug level, and each round's merged logs are saved under `.tmp/robustness`.
 */
import { situations } from '../robustness/situations/situations.ts'
import type { Benchmark } from './benchmark.ts'
import { measureSituations } from './support/situations.ts'

export const faults: Benchmark = {
  name: 'faults',
  title: 'Time and copies when a node is slow or hung',
  parts: Object.keys(situations),
  run: (log, options) => measureSituations(situations, log, options, 'shared'),
}
