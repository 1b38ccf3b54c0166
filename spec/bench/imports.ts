import { join } from 'node:path'
import { startImportLab } from '../integration/import-lab.ts'
import { runOrFail } from '../support/processes.ts'
import type { Benchmark } from './benchmark.ts'
import { builds } from './support/builds.ts'
import { median, round } from './support/statistics.ts'

async function measure(version: string, bin: string, rounds: number) {
  await using undo = new AsyncDisposableStack()
  const { kubectl, archive } = await startImportLab(undo, { bin })
  const seconds = []
  for (let index = 0; index < rounds; index++) {
    const { file } = await archive(`build ${index}`, undefined, { layers: [{ sizeBytes: 500_000 }] })
    const startedMs = performance.now()
    await runOrFail(join(bin, '..', 'kubectl-starling'), ['import', file], {
      env: kubectl.env,
      timeoutMs: 120_000,
    })
    seconds.push((performance.now() - startedMs) / 1000)
  }
  const calls = (await kubectl.received()).filter((word) => word === 'exec').length
  return [version, round(median(seconds), 1), round(Math.max(...seconds), 1), calls / rounds]
}

export const importsBenchmark: Benchmark = {
  name: 'imports',
  title: 'A small import to three nodes',
  async run(_, { quick, rounds = quick ? 1 : 7 }) {
    const rows = []
    for (const [version, bin] of await builds()) rows.push(await measure(version, bin, rounds))
    return {
      columns: ['Version', 'Median (s)', 'Maximum (s)', 'Calls of kubectl exec'],
      rows,
      notes: ['The plugin and containerd are real. A script takes the place of kubectl.'],
    }
  },
}
