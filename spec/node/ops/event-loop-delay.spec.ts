import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { createMetrics } from '../../../lib/node/ops/metrics.ts'
import { eventually } from '../../support/eventually.ts'

const metric = /^starling_event_loop_delay_seconds\{quantile="max"\} (\S+)$/m

/** Leaves time for two samples between scrapes. */
const sampled = { intervalMs: 250, timeoutMs: 20_000 }

function block(durationMs: number): void {
  const endMs = performance.now() + durationMs
  while (performance.now() < endMs);
}

describe('the delay of the event loop', () => {
  it('is sampled from the first scrape and reset by each scrape', async () => {
    const { text } = createMetrics({ strict: true })
    const read = async () => Number(metric.exec(await text())?.[1] ?? Number.NaN)
    assert(Number.isNaN(await read()), 'nothing was measured before anybody asked')
    await eventually(async () => (await read()) >= 0, sampled)
    // After a scrape, measurement resumes only at the next sample, so alternate scraping and blocking.
    let reads = false
    const delay = await eventually(async () => {
      reads = !reads
      if (!reads) {
        block(250)
        return undefined
      }
      const seconds = await read()
      return seconds > 0.1 ? seconds : undefined
    }, sampled)
    assert(delay < 60, String(delay))
    await eventually(async () => (await read()) < 0.1, sampled)
  })
})
