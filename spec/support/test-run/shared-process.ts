// `node shared-process.ts REPORT FILE...` runs spec files one after another, and exits at the first one that fails.

import { appendFileSync } from 'node:fs'
import { run } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { adviseFor } from '../../../lib/base/core/advice.ts'
import { resultsOf, usage } from './event-reporter.ts'

const [reportPath = '', ...files] = process.argv.splice(2)
const write = (entry: object) => appendFileSync(reportPath, `${JSON.stringify(entry)}\n`)

for (const file of files) {
  // Node.js ends a run only once the event loop is empty, so a file cannot leave a server or a timer running for the next one.
  // It notices that only if the loop has turned since the previous run.
  await setImmediate()
  // The wording of fixes is the product's only global setting.
  adviseFor({})
  const outcomes = new Set<string>()
  for await (const result of resultsOf(run({ files: [file], isolation: 'none' }))) {
    // Node.js reports a file without tests as a passed test with the file's name.
    if (result.outcome === 'passed' && result.path[0] === file) continue
    outcomes.add(result.outcome)
    write(result)
  }
  if (outcomes.size === 0 || outcomes.has('failed') || process.exitCode) process.exit(1)
  write(usage())
}
