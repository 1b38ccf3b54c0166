import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parse } from 'yaml'
import { projectDir } from '../../../support/project.ts'

export const rulesFile = join(projectDir, 'deploy', 'prometheus', 'rules.yaml')

export interface AlertRule {
  readonly alert: string
  readonly expr: string
  readonly annotations: Readonly<Record<'summary' | 'description', string>>
}

/** Reads the shipped Prometheus rules. */
export function alertRules(): AlertRule[] {
  const { groups } = parse(readFileSync(rulesFile, 'utf8')) as { groups: { rules: AlertRule[] }[] }
  return groups.flatMap(({ rules }) => rules)
}
