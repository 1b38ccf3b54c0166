import { describe } from 'node:test'
import { measure } from '../support/limits.ts'
import { allCases } from './registry-faults/cases.ts'
import { compareAll, skip } from './registry-faults/compare.ts'

// One lab for all would exceed the number of copies of `_default` that a node writes.
for (const [group, cases] of Map.groupBy(
  allCases,
  ({ access, length }) => `${access} registry has ${length}`,
))
  describe(
    `every fault that a ${group}, beside a control without Starling`,
    { skip, concurrency: true },
    () => compareAll(cases, measure),
  )
