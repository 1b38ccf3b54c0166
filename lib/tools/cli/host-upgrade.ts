import { StarlingError } from '../../base/core/errors.ts'
import type { StatusView } from '../../base/core/ops-view.ts'
import { isOlder, oldestPeerVersion } from '../../base/core/versions.ts'

/**
 * Checks whether a host's running node can be replaced while its peers keep running.
 * @throws StarlingError USAGE
 */
export function checkUpgrade(running: StatusView): void {
  if (isOlder(running.version, oldestPeerVersion))
    throw new StarlingError(
      'USAGE',
      `this host runs Starling ${running.version}, and a version older than ${oldestPeerVersion} cannot share a cluster with this one; nothing was changed`,
      {
        hint: 'first run "systemctl stop starling" on all nodes, and then repeat this command on each, starting with the servers',
      },
    )
}
