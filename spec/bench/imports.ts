import { join } from 'node:path'
import { startImportLab } from '../integration/import-lab.ts'
import { builtBin } from '../support/built.ts'
import { runOrFail } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import { releasedBin, releasedSource } from '../support/released.ts'
import type { Benchmark } from './benchmark.ts'
import { median, round } from './support/statistics.ts'

/** @param commit a release, or undefined for this version */
async function measure(commit: string | undefined, rounds: number) {
  await using undo = new AsyncDisposableStack()
  const bin = await (commit === undefined ? builtBin() : releasedBin(commit))
  const source = commit === undefined ? projectDir : undo.use(await releasedSource(commit)).path
  const { kubectl, archive } = await startImportLab(undo, { bin })
  const seconds = []
  for (let index = 0; index < rounds; index++) {
    const { file } = await archive(`build ${index}`, undefined, { layers: [{ sizeBytes: 500_000 }] })
    const startedMs = performance.now()
    await runOrFail(join(source, 'bin', 'kubectl-starling'), ['import', file], {
      env: kubectl.env,
      timeoutMs: 120_000,
    })
    seconds.push((performance.now() - startedMs) / 1000)
  }
  const calls = (await kubectl.received()).filter((word) => word === 'exec').length
  return [commit ?? 'current', round(median(seconds), 1), round(Math.max(...seconds), 1), calls / rounds]
}

export const importsBenchmark: Benchmark = {
  name: 'imports',
  title: 'A small import to three nodes',
  async run(_, { quick, rounds = quick ? 1 : 7 }) {
    const rows = []
    for (const commit of new Set([undefined, process.env.STARLING_BASELINE]))
      rows.push(await measure(commit, rounds))
    return {
      columns: ['Version', 'Median (s)', 'Maximum (s)', 'Calls of kubectl exec'],
      rows,
      notes: ['The plugin and containerd are real. A script takes the place of kubectl.'],
    }
  },
}
