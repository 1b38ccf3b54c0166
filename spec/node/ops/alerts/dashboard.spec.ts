import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { metricTable } from '../../../../lib/node/ops/metric-table.ts'
import { dashboardSizeBytes, panels, readDashboard } from './dashboard.ts'

const own = new Set(Object.keys(metricTable))
const dashboard = readDashboard()

describe('the dashboard', () => {
  it('fits into a ConfigMap and has no hard-coded data source', () => {
    assert(dashboardSizeBytes() < 200 * 1024)
    const uids = [...JSON.stringify(dashboard).matchAll(/"datasource":\{[^}]*"uid":"([^"]*)"/g)].map(
      ([, uid]) => uid,
    )
    assert(uids.length > 10)
    for (const uid of uids) assert.match(uid ?? '', /^\$\{datasource\}$/)
  })

  it('has non-overlapping panels, each with a description and a query', () => {
    const taken = new Set<string>()
    for (const { title, description = '', targets, gridPos } of panels(dashboard)) {
      assert(description.length > 20 && targets.length > 0, title)
      for (let x = gridPos.x; x < gridPos.x + gridPos.w; x++) {
        for (let y = gridPos.y; y < gridPos.y + gridPos.h; y++) {
          assert(x < 24 && !taken.has(`${x} ${y}`), `${title} lies on another panel`)
          taken.add(`${x} ${y}`)
        }
      }
    }
  })

  it('queries only existing metrics', () => {
    for (const { title, targets } of panels(dashboard)) {
      for (const { expr } of targets) {
        for (const [name] of expr.matchAll(/\bstarling_\w+/g))
          assert(own.has(name.replace(/_(?:bucket|sum|count)$/, '')) || own.has(name), `${title}: ${name}`)
      }
    }
  })
})
