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

const skip = 'missing' in helm && helm.missing

async function render(...args: readonly string[]): Promise<string> {
  const input = JSON.stringify({ ...installedValues, program: undefined })
  const given = ['--set', 'image.repository=starling,trust.existingSecret=keys']
  const words = ['template', 'starling', chart, ...args, ...given]
  return (await runOrFail('path' in helm ? helm.path : 'helm', words, { input })).stdout
}

it('the suites on faults, outages and access have every setting of a new installation', {
  skip,
}, async () => {
  const [text = ''] = parseAllDocuments(await render('--values', '-')).flatMap(
    (document) => (document.toJS() as Manifest).stringData?.['config.yaml'] ?? [],
  )
  assert.deepEqual(flatten({ ...installedSettings, ...managedHosts }).sort(), flatten(parse(text)).sort())
})

it("a new installation renders the same objects as the chart's defaults", { skip }, async () => {
  assert.equal(await render('--values', '-'), await render())
})
