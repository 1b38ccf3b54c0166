import type { CatalogService } from '../base/core/cluster.ts'
import { isReachable, type Member } from '../base/core/peer.ts'
import type { Clock } from '../base/core/ports.ts'
import { visitInSlices } from '../base/system/slices.ts'
import { forgetAfterMs } from '../cluster/peers/gone-members.ts'
import { type LostName, lostKey } from '../mirror/activity/lost-names.ts'
import { type DatedRollCall, isDown } from '../mirror/activity/roll-call.ts'

export interface LostSources {
  readonly members: readonly Member[]
  readonly catalog: Pick<CatalogService, 'lostTags'>
  readonly rollCall: DatedRollCall | undefined
  readonly clock: Clock
}

/** The images that only absent nodes hold. They stay while such a node counts as down, and for ten minutes after a planned removal. */
export async function findLostNames({ members, catalog, rollCall, clock }: LostSources): Promise<LostName[]> {
  const nowMs = clock.wallMs()
  const missing = new Set(rollCall?.missing.map(({ name }) => name))
  const isMissed = (member: Member) =>
    isDown(member, nowMs, rollCall) ||
    missing.has(member.record.name) ||
    nowMs - member.sinceMs < forgetAfterMs
  const found = new Map<string, LostName>()
  const absent = members.filter((member) => !isReachable(member.state) && isMissed(member))
  await visitInSlices(absent, clock, ({ record }) => {
    for (const image of catalog.lostTags(record.peerId)) {
      const { registry, repository, tag, digest } = image
      const key = lostKey(image)
      const lastHolders = [...new Set(found.get(key)?.lastHolders).add(record.name)].sort()
      found.set(key, { registry, repository, tag, digest, lastHolders })
    }
  })
  return [...found.values()]
}
