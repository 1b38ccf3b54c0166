import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { parse, parseAllDocuments, stringify } from 'yaml'
import { findOrFetch } from '../support/conda-programs.ts'
import { codeBlocks } from '../support/manual.ts'
import { runToEnd } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import { tempFolder } from '../support/temp-folder.ts'

const helm = await findOrFetch('helm')
const named = (items: Record<string, unknown>[], name: string) => items.find((item) => item.name === name)

it('the values in docs/guides/proxy.md give the pod a proxy and a company CA', {
  skip: 'missing' in helm && helm.missing,
}, async () => {
  await using folder = await tempFolder('chart')
  const [ca, proxy] = codeBlocks('docs/guides/proxy.md', 'yaml').map((block) => parse(block))
  const values = join(folder.path, 'values.yaml')
  await writeFile(values, stringify({ ...ca, extraEnv: [...ca.extraEnv, ...proxy.extraEnv] }))
  const chart = join(projectDir, 'deploy', 'helm', 'starling')
  const args = [
    'template',
    chart,
    '--values',
    values,
    '--set',
    'image.repository=a,trust.existingSecret=b,hostCAs=true',
  ]
  const { code, stdout, stderr } = await runToEnd('path' in helm ? helm.path : 'helm', args)
  assert.equal(code, 0, stderr)
  const pod = parseAllDocuments(stdout)
    .find((document) => document.get('kind') === 'DaemonSet')
    ?.toJS().spec.template.spec
  const [{ env, volumeMounts }] = pod.containers
  assert.equal(named(env, 'HTTPS_PROXY')?.value, 'http://proxy.example.com:3128')
  assert.equal(
    named(env, 'NODE_EXTRA_CA_CERTS')?.value,
    `${named(volumeMounts, 'company-ca')?.mountPath}/ca.crt`,
  )
  assert.deepEqual(named(pod.volumes, 'company-ca')?.configMap, { name: 'company-ca' })
  const { mountPath, readOnly } = named(volumeMounts, 'system-cas') ?? assert.fail()
  assert.deepEqual([named(env, 'SSL_CERT_DIR')?.value, readOnly], [`/etc/ssl/certs:${mountPath}`, true])
  assert.ok(named(pod.volumes, 'system-cas')?.hostPath)
})
