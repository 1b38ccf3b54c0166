import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { parseConfig } from '../../lib/base/config/config-file.ts'
import type { NodeConfig } from '../../lib/base/core/config.ts'
import type { KeptCopy } from '../../lib/base/core/kept-image.ts'
import { fakeDigest } from './fake-cluster.ts'
import { type NamedImage, writeOciLayout } from './oci-files.ts'
import { tempFolder } from './temp-folder.ts'

/** The configuration of a node whose config.yaml has these keys. */
export const configWith = (keys: object): NodeConfig =>
  parseConfig(JSON.stringify(keys), 'config.yaml', { hostname: 'node' })

/** The configuration of a node whose store is a temporary OCI layout with these images. */
export async function layoutConfig(t: TestContext, images: readonly NamedImage[]): Promise<NodeConfig> {
  const folder = await tempFolder('layout')
  t.after(() => folder[Symbol.asyncDispose]())
  const path = join(folder.path, 'store')
  await writeOciLayout(path, images)
  return configWith({ dataDir: folder.path, store: { type: 'oci-layout', path } })
}

/** By default, an untagged build of `r.test/team/app`. */
export const keptCopy = (fields: Partial<KeptCopy> = {}): KeptCopy => ({
  registry: 'r.test',
  repository: 'team/app',
  digest: fakeDigest('app'),
  path: [],
  tags: [],
  sinceMs: 1,
  lastUsedMs: 1,
  isImport: false,
  reason: 'use',
  untilMs: 2 ** 46,
  ...fields,
})
