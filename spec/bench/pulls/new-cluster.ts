import { type Lab, registry } from '../../integration/containerd-lab.ts'
import { realisticImage } from '../../support/realistic-image.ts'
import type { BenchmarkOptions, Table } from '../benchmark.ts'
import { fastLinks, mib, withLab } from '../support/bench-lab.ts'
import { builds } from '../support/builds.ts'
import { round } from '../support/statistics.ts'
import { removeMirrors, runRound } from './round.ts'
import { maxRolloutCopies } from './workloads.ts'

const nodes = 4
const path = 'bench/app:first'

/** The first pull of new nodes, whose code is not compiled yet and whose zone has not measured the registry. */
export async function measureNewCluster(
  log: (line: string) => void,
  { quick, rounds = quick ? 1 : 9 }: BenchmarkOptions,
): Promise<Table> {
  const image = await realisticImage({ seed: 'first', layerCount: 14, sizeBytes: (quick ? 50 : 400) * mib })
  const rows: Table['rows'][number][] = []
  const misses: string[] = []
  async function pull(lab: Lab, name: string, index: number) {
    const pushed = { name: `${registry}/${path}`, sizeBytes: image.pulledBytes }
    const { seconds, registryCopies, cpuSeconds } = await runRound(lab, { pullers: nodes }, pushed)
    const summary = `${name}, round ${index}: ${round(seconds, 1)} s, ${round(registryCopies)} copies`
    log(summary)
    rows.push([name, index, round(seconds, 1), round(registryCopies), round(cpuSeconds, 1)])
    if (name === 'Starling' && registryCopies > maxRolloutCopies) misses.push(summary)
  }
  const mirrors = await builds()
  for (let index = 1; index <= rounds; index++) {
    for (const [name, bin] of mirrors) {
      await withLab({ nodes, rates: fastLinks, bin }, async (lab) => {
        await lab.push(path, image)
        await pull(lab, name, index)
        if (name !== 'Starling' || index < rounds) return
        await removeMirrors(lab)
        await pull(lab, 'No mirror', index)
      })
    }
  }
  const columns = ['Mirror', 'Round', 'Time (s)', 'Registry copies', 'CPU of all mirrors (s)']
  return { part: 'Rollout: 4 new nodes, 400 MiB in 14 layers, fast links', columns, rows, misses }
}
