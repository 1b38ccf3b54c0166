import { advice } from '../../../base/core/advice.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import type { AdminActions, QuarantineView } from '../../../base/core/ops-view.ts'
import type { QuarantineService } from './service.ts'
import { quarantineView } from './view.ts'

const maxNameLength = 256

/** Actions of the ops API for peers: `peers-release` takes `{ peer }`, a name or a PeerId. */
export function peerActions(
  running: () => Pick<QuarantineService, 'release'> | undefined,
): AdminActions<`peers-${string}`> {
  return {
    async 'peers-release'(body): Promise<QuarantineView> {
      const { peer } = (body ?? {}) as { peer?: unknown }
      if (typeof peer !== 'string' || peer === '' || peer.length > maxNameLength) {
        throw new StarlingError('USAGE', `specify a peer by the name or ID from ${advice.command('peers')}`)
      }
      const quarantine = running()
      if (quarantine === undefined) {
        throw new StarlingError(
          'NOT_FOUND',
          'sharing is not active on this node, so no peer is in quarantine',
        )
      }
      return quarantineView(quarantine.release(peer))
    },
  }
}
