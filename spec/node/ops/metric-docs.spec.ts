import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { metricTable } from '../../../lib/node/ops/metric-table.ts'
import { createMetrics } from '../../../lib/node/ops/metrics.ts'

const page = readFileSync(new URL('../../../docs/reference/metrics.md', import.meta.url), 'utf8')

/** The metric rows in docs/reference/metrics.md. */
const shown = page.split('\n').filter((line) => /^\| `[a-z]+_\w+(?:\{[\w,]+\})?` \| /.test(line))

function row(name: string, labels: readonly string[], help: string): string {
  return `| \`${name}${labels.length > 0 ? `{${labels}}` : ''}\` | ${help} |`
}

/** Derives a metric's type from its name by the documented convention. */
function typeOf(name: string): string {
  if (name.endsWith('_total')) return 'counter'
  return name.endsWith('_duration_seconds') || name === 'http_response_size_bytes' ? 'histogram' : 'gauge'
}

describe('docs/reference/metrics.md', () => {
  it('lists exactly the Starling metrics outside the families that it names as omitted, in source order', () => {
    const omitted = [...page.matchAll(/`(starling_\w+_)`/g)].map(([, prefix = '']) => prefix)
    const wanted = Object.entries(metricTable)
      .filter(([name]) => !omitted.some((prefix) => name.startsWith(prefix)))
      .map(([name, { labels, help }]) => row(name, labels, help))
    assert.deepEqual(
      shown.filter((line) => line.includes('`starling_')),
      wanted,
    )
  })

  it('lists the Spegel and process metrics', async () => {
    const text = await createMetrics({ spegel: () => 0 }).text()
    const others = [...text.matchAll(/^# HELP (\S+) (.+)$/gm)]
      .filter(([, name = '']) => !name.startsWith('starling_'))
      .map(([, name = '', help = '']) => row(name, [], help))
    assert.deepEqual(
      shown.filter((line) => !line.includes('`starling_')),
      others,
    )
  })

  it('states a naming convention that matches every metric type', async () => {
    const text = await createMetrics({ spegel: () => 0 }).text()
    for (const [, name = '', type] of text.matchAll(/^# TYPE (\S+) (\S+)$/gm))
      assert.equal(typeOf(name), type, name)
    for (const [name, { type }] of Object.entries(metricTable)) assert.equal(typeOf(name), type, name)
  })
})
