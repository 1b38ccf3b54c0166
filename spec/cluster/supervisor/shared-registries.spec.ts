import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { emptyCache, writeClusterCache } from '../../../lib/cluster/supervisor/cluster-cache.ts'
import { readSharedRegistries } from '../../../lib/cluster/supervisor/shared-registries.ts'
import { tempFolder } from '../../support/temp-folder.ts'

it('CLI commands see no mirrors while the servers have mirroring disabled', async () => {
  await using folder = await tempFolder('sr')
  const dataDir = join(folder.path, 'data')
  await mkdir(dataDir)
  await writeFile(join(folder.path, 'registries.yaml'), 'mirrors: {docker.io: {}}')
  const names = async (more: string) => {
    const text = `dataDir: data\nregistries: registries.yaml\n${more}`
    const config = parseConfig(text, join(folder.path, 'c.yaml'), { hostname: 'h' })
    return (await readSharedRegistries(config)).mirrors.names
  }
  const joined = 'server: https://a:9345'
  assert.deepEqual(await names(''), ['docker.io'])
  assert.deepEqual(await names(joined), [])
  await writeClusterCache(dataDir, { ...emptyCache, embeddedRegistry: true })
  assert.deepEqual(await names(joined), ['docker.io'])
  await writeClusterCache(dataDir, emptyCache)
  assert.deepEqual(await names(joined), [])
  assert.deepEqual(await names('trust: files'), ['docker.io'])
})
