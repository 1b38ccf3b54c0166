import { hasPrivateImages } from '../../base/core/access-policy.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { StatusView } from '../../base/core/ops-view.ts'
import { isOlder, oldestPeerVersion } from '../../base/core/versions.ts'
import type { CliContext } from './context.ts'

/**
 * Checks whether a host's running node can be replaced while its peers keep running, and warns of pulls that may fail meanwhile.
 * @param next the configuration with which the node would restart
 * @throws StarlingError USAGE
 */
export function checkUpgrade(context: CliContext, running: StatusView, next: NodeConfig): void {
  if (isOlder(running.version, oldestPeerVersion))
    throw new StarlingError(
      'USAGE',
      `this host runs Starling ${running.version}, and a version older than ${oldestPeerVersion} cannot share a cluster with this one; nothing was changed`,
      {
        hint: 'first run "systemctl stop starling" on all nodes, and then repeat this command on each, starting with the servers',
      },
    )
  // A node without private images announces no evidence that an image is public.
  if (running.private === undefined && hasPrivateImages(next.access) && running.members.alive > 1)
    context.note(
      'warning: this host begins to protect private images. Until the other hosts do too, it gets their images only if a registry authorizes the pull, so not their imports, and nothing in an outage. Upgrade them now, or add "private: credentials" to their config.yaml, which needs no restart.',
    )
}
