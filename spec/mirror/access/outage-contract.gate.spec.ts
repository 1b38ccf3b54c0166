import { test } from 'node:test'
import { simulationSeed } from '../../sim/random.ts'
import { isGate } from '../../support/scope.ts'
import { assertRules, simulations } from './histories/contract/simulate.ts'

const firstSeed = simulationSeed(1)

for (const [kind, seeds, title] of [
  ['faults', 20, 'pods follow the rules through several faults, which leave no trace after a healthy minute'],
  ['hosts', 6, 'hosts without a kubelet get only public images without their registry'],
  ['trusting-hosts', 6, 'hosts that choose so get private images in an outage, and never after a refusal'],
  [
    'imports',
    30,
    'a cluster pulls what a node without Starling pulls, and otherwise only public or imported images',
  ],
  ['tags', 40, "a tag gets the registry's build, and the newest one only if containerd fails there"],
  [
    'copies',
    10,
    'kept copies outlast garbage collection and a full disk, and change neither access nor tags',
  ],
  ['namespaces', 10, 'an outage opens a private build to the namespaces that have run it, and to no others'],
] as const)
  test(title, async () => {
    const count = Number(process.env.STARLING_SIM_RUNS ?? (isGate ? Math.ceil(seeds / 4) : seeds))
    for (let seed = firstSeed; seed < firstSeed + count; seed++)
      await assertRules({ ...simulations[kind], seed })
  })
