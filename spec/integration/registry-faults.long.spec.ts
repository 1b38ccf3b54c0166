import { describe } from 'node:test'
import { fc } from '../support/fast-check.ts'
import { measure } from '../support/limits.ts'
import { testedReleases } from '../support/scope.ts'
import { allCases, titleOf } from './registry-faults/cases.ts'
import { compareAll, gatewayTimeout, skip } from './registry-faults/compare.ts'

/** Version 0.10.0 got these wrong. */
const regressions = [
  'blob closed twice, private',
  'blob 5xx twice, public',
  'connection dropped for 14 s, public',
  gatewayTimeout,
]

const drawn = (
  await fc.sample(fc.shuffledSubarray([...allCases], { minLength: 6, maxLength: 6 }), { numRuns: 1 })
).flat()

for (const release of skip ? [undefined] : await testedReleases())
  describe(
    `a draw of registry faults with containerd ${release?.series ?? ''}, beside a control without Starling`,
    {
      skip: skip || release?.skip,
      concurrency: true,
    },
    () =>
      compareAll(
        allCases.filter((fault) => drawn.includes(fault) || regressions.includes(titleOf(fault))),
        measure,
        release,
      ),
  )
