import type { TestEvent } from 'node:test/reporters'

/** A test reporter that ends the process at the first failure. */
export default async function firstFailure(events: AsyncIterable<TestEvent>): Promise<void> {
  for await (const { type, data } of events) {
    if (type !== 'test:fail') continue
    process.stderr.write(`${data.name}: ${data.details.error.message}\n`)
    process.exit(1)
  }
}
