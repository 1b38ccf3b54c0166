// Stands in for `starling agent --config FILE` in a pod. The file `expected.json` of the cluster replaces the EndpointSlices.

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type * as library from '../../lib/index.ts'
import { starlingBin } from './starling-program.ts'

const { createLogger, readConfig, startNode }: typeof library = await import(
  starlingBin.replace(/bin\/starling(?=\.\w+$)/, 'lib/index')
)
const configFile = process.argv[process.argv.indexOf('--config') + 1] ?? ''
const list = async () => JSON.parse(await readFile(join(configFile, '..', '..', 'expected.json'), 'utf8'))
const starting = startNode(await readConfig(configFile, 'agent'), createLogger({ level: 'info' }), {
  expectedNodes: { source: 'test', list },
})
process.once('SIGTERM', async () => {
  await (await starting).stop()
  process.exit(0)
})
