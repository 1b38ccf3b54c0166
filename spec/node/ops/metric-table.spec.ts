import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { metricTable } from '../../../lib/node/ops/metric-table.ts'
import { metricCalls, metricNames } from './metric-calls.ts'

const calls = metricCalls()
const table = new Map(Object.entries(metricTable))

/** Obsolete metrics that stay registered until 1.0 so that existing dashboards keep working. */
const formerMetrics = ['starling_catalog_held_total', 'starling_integrity_round_started_seconds']

describe('the table of metrics', () => {
  it('is checked against a non-trivial number of call sites', () => assert(calls.length > 20))

  it('contains exactly the used and the obsolete metrics', () => {
    assert.deepEqual([...metricNames(), ...formerMetrics].sort(), [...table.keys()].sort())
  })

  it('has the type that each call expects', () => {
    for (const { file, name, type } of calls) assert.equal(table.get(name)?.type, type, `${name} in ${file}`)
  })

  it('has the labels that each call passes', () => {
    for (const { file, name, labels } of calls) {
      if (labels === undefined) continue
      assert.deepEqual([...labels].sort(), [...(table.get(name)?.labels ?? [])].sort(), `${name} in ${file}`)
    }
  })

  it('has help texts and follows Prometheus naming conventions', () => {
    for (const [name, { type, help, buckets }] of table) {
      assert(help.length > 10 && !help.endsWith('.'), name)
      assert.equal(name.endsWith('_total'), type === 'counter', name)
      assert.equal(buckets !== undefined, type === 'histogram', name)
    }
  })
})
