import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { projectDir } from '../../../support/project.ts'

const file = join(projectDir, 'deploy', 'grafana', 'starling.json')

export interface DashboardPanel {
  readonly type: string
  readonly title: string
  readonly description?: string
  readonly gridPos: Readonly<Record<'x' | 'y' | 'w' | 'h', number>>
  readonly targets: readonly { readonly expr: string; readonly instant: boolean }[]
}

export interface Dashboard {
  readonly panels: readonly DashboardPanel[]
}

/** Reads the shipped Grafana dashboard. */
export function readDashboard(): Dashboard {
  return JSON.parse(readFileSync(file, 'utf8')) as Dashboard
}

export function dashboardSizeBytes(): number {
  return statSync(file).size
}

/** Returns all panels except row headings. */
export function panels(dashboard: Dashboard): DashboardPanel[] {
  return dashboard.panels.filter(({ type }) => type !== 'row')
}
