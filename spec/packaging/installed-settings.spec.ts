import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { parse, parseAllDocuments } from 'yaml'
import { findOrFetch } from '../support/conda-programs.ts'
import { installedSettings, installedValues, managedHosts } from '../support/installed.ts'
import { runOrFail } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import type { Manifest } from './chart-manifest.ts'

const helm = await findOrFetch('helm')
const chart = join(projectDir, 'deploy', 'helm', 'starling')

/** Each lab has its own names, addresses, paths and keys. */
const placement = [
  'bootstrap',
  'certsDir',
  'dataDir',
  'health',
  'node.name',
  'node.zone',
  'p2p.advertise',
  'p2p.listen',
  'registries',
  'registry.listen',
  'store.contentPath',
  'store.namespaces',
  'store.socket',
  'store.type',
  'trust.authority',
]

function flatten(value: unknown, path: readonly string[] = []): string[] {
  if (placement.includes(path.join('.'))) return []
  if (typeof value !== 'object' || value === null) return [`${path.join('.')}=${value}`]
  return Object.entries(value).flatMap(([key, inner]) => flatten(inner, [...path, key]))
}

it('the suites on faults, outages and access have every setting of a new installation', {
  skip: 'missing' in helm && helm.missing,
}, async () => {
  const input = JSON.stringify({ ...installedValues, program: undefined, image: { repository: 'starling' } })
  const args = ['template', 'starling', chart, '--values', '-', '--set', 'trust.existingSecret=keys']
  const { stdout } = await runOrFail('path' in helm ? helm.path : 'helm', args, { input })
  const [text = ''] = parseAllDocuments(stdout).flatMap(
    (document) => (document.toJS() as Manifest).stringData?.['config.yaml'] ?? [],
  )
  assert.deepEqual(flatten({ ...installedSettings, ...managedHosts }).sort(), flatten(parse(text)).sort())
})
