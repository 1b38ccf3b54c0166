import { after, before, describe, it } from 'node:test'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import {
  assertAgreed,
  drawRound,
  type RoundNodes,
  roundText,
  runKilledRound,
  startForRounds,
} from './rotation/killed-rounds.ts'

/** STARLING_SEED selects other rounds. `npm run soak -- rotation-killed` runs many rounds. */
const seed = Number(process.env.STARLING_SEED ?? 1)

describe('a rotation during which a node is offline or killed', () => {
  let cluster: RoundNodes
  before(async () => {
    cluster = await startForRounds(['a', 'b'])
  })
  after(() => cluster?.nodes[Symbol.asyncDispose]())

  it('(ca) lets an agent that was offline throughout rejoin automatically with its token', async () => {
    const { servers, agents } = cluster
    const [away, here] = agents as [ClusterNode, ClusterNode]
    await away.stop()
    await servers[0]?.cli('trust', 'rotate-ca')
    await assertAgreed(servers, [here])
    await away.start(60_000)
    await assertAgreed(servers, agents)
  })

  const kind = seed % 2 === 0 ? 'psk' : 'ca'
  it(`(${kind}) is completed or aborted, and all nodes agree (STARLING_SEED=${seed})`, async (test) => {
    const round = drawRound(seed, kind, cluster)
    test.diagnostic(roundText(round))
    await runKilledRound(round, cluster)
  })
})
