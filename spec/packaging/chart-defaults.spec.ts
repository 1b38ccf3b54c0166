import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { parse } from 'yaml'
import { findOrFetch } from '../support/conda-programs.ts'
import { runOrFail } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'

const helm = await findOrFetch('helm')
const template = [
  'template',
  join(projectDir, 'deploy/helm/starling'),
  '--show-only=templates/secret.yaml',
  '--values=-',
]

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
