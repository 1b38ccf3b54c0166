import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { findOrFetch } from '../support/conda-programs.ts'
import { runOrFail } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'

const helm = await findOrFetch('helm')
const chart = join(projectDir, 'deploy', 'helm', 'starling')

async function revisionWith(mode: string, password: string): Promise<string | undefined> {
  const auth = 'registryConfigs.r.auth'
  const values = `image.repository=starling,private=${mode},${auth}.username=u,${auth}.password=${password}`
  const { stdout } = await runOrFail('path' in helm ? helm.path : 'helm', [
    'template',
    chart,
    '--set',
    values,
  ])
  const revision = /config-revision: "(\w+)"/.exec(stdout)?.[1]
  assert.match(stdout, new RegExp(`config\\.yaml: \\|\\s+# revision: ${revision}\\n`))
  assert.ok(stdout.includes(`password: ${password}`))
  return revision
}

describe("the revision of the chart's values", { skip: 'missing' in helm && helm.missing }, () => {
  it('is the same in the DaemonSet and config.yaml, and depends on the settings but not on credentials', async () => {
    const first = await revisionWith('credentials', 'first')
    assert.equal(await revisionWith('credentials', 'second'), first)
    assert.notEqual(await revisionWith('a.test', 'first'), first)
  })
})
