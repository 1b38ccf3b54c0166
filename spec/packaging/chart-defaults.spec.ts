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
