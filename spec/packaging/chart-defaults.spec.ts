import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { parse } from 'yaml'
import { readConfig } from '../../lib/base/config/config-files.ts'
import { defaultProblems } from '../../lib/node/status/default-problems.ts'
import { findOrFetch } from '../support/conda-programs.ts'
import { runOrFail } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import { tempFolder } from '../support/temp-folder.ts'

const helm = await findOrFetch('helm')
const template = [
  'template',
  join(projectDir, 'deploy/helm/starling'),
  '--show-only=templates/secret.yaml',
  '--values=-',
]
const both = ['PRIVATE_NOT_SET', 'TAGS_UNCHECKED']
const oldDefaults = { private: [], resolveTags: true }
Object.assign(process.env, { NODE_NAME: 'node-1', NODE_IP: '192.0.2.1' })

for (const [title, values, codes] of [
  ['the defaults', {}, both],
  ['one chosen value', { private: 'credentials' }, ['TAGS_UNCHECKED']],
  ['a choice of the same values', oldDefaults, []],
  ["an older chart's reused defaults", { ...oldDefaults, keepUsed: null }, both],
  ['a choice under config', { ...oldDefaults, keepUsed: null, config: oldDefaults }, []],
] as const)
  it(`a node reports ${codes.join(' and ') || 'nothing'} for ${title}`, {
    skip: 'missing' in helm && helm.missing,
  }, async () => {
    if ('missing' in helm) return
    await using dir = await tempFolder('defaults')
    const input = JSON.stringify({ image: { repository: 'starling' }, ...values })
    const file = join(dir.path, 'config.yaml')
    await writeFile(
      file,
      parse((await runOrFail(helm.path, template, { input })).stdout).stringData['config.yaml'],
    )
    assert.deepEqual(
      defaultProblems(await readConfig(file)).map(({ code }) => code),
      codes,
    )
  })

it('takes the timing of probes from values, and has the same defaults without them', {
  skip: 'missing' in helm && helm.missing,
}, async () => {
  if ('missing' in helm) return
  const containerWith = async (values: object) => {
    const input = JSON.stringify({ image: { repository: 'starling' }, ...values })
    const args = template.with(2, '--show-only=templates/daemonset.yaml')
    const { stdout } = await runOrFail(helm.path, args, { input })
    const daemonSet = stdout.split('\n---').find((text) => text.includes('kind: DaemonSet'))
    return parse(daemonSet ?? '').spec.template.spec.containers[0]
  }
  const absent = { startupProbe: null, readinessProbe: null, livenessProbe: null }
  assert.deepEqual(await containerWith(absent), await containerWith({}))
  assert.partialDeepStrictEqual(await containerWith({ livenessProbe: { timeoutSeconds: 77 } }), {
    livenessProbe: { timeoutSeconds: 77, failureThreshold: 6 },
    startupProbe: { httpGet: { path: '/healthz?started' } },
  })
})
