import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { readPullRecord } from '../../../lib/adapters/kubernetes/pull-records.ts'
import { tempFolder } from '../../support/temp-folder.ts'

it("reads a kubelet's record under the pod's spelling, without hashes and other namespaces", async () => {
  await using folder = await tempFolder('records')
  const read = (image: string, id = 'sha256:1') =>
    readPullRecord(folder.path, id, { image, namespace: 'shop' })
  const write = (id: string, text: string) =>
    writeFile(join(folder.path, 'pulled', `sha256-${hash('sha256', id)}`), text)
  assert.deepEqual(await readPullRecord(undefined, 'sha256:1', { image: 'app', namespace: 'shop' }), {
    state: 'unmounted',
  })
  assert.deepEqual(await read('app'), { state: 'unreadable' })
  await mkdir(join(folder.path, 'pulled'))
  assert.deepEqual(await read('app'), { state: 'none' })

  const kubernetesSecrets = ['shop', 'bank'].map((namespace) => ({
    namespace,
    name: 'pull',
    uid: namespace,
    credentialHash: 'x',
  }))
  await write(
    'sha256:1',
    JSON.stringify({
      credentialMapping: { 'r.test:5000/app': { kubernetesSecrets }, app: { nodePodsAccessible: true } },
    }),
  )
  const closed = { state: 'pulled', isForAnyPod: false, secrets: [], serviceAccounts: [], hasSecrets: false }
  for (const version of ['', ':1', ':1@sha256:2'])
    assert.deepEqual(await read(`r.test:5000/app${version}`), {
      ...closed,
      secrets: [{ name: 'pull', uid: 'shop' }],
      hasSecrets: true,
    })
  assert.deepEqual(await read('app:1'), { ...closed, isForAnyPod: true })
  assert.deepEqual(await read('docker.io/library/app:1'), closed)

  await write('sha256:1', '{')
  assert.deepEqual(await read('app'), { state: 'unreadable' })
})
