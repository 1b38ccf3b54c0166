import { setTimeout as delay } from 'node:timers/promises'
import type { RegistryControl } from '../../../base/core/lookup.ts'

const pollMs = 100

/**
 * Waits while this machine's network link is down or settling. Call it before any response that frees a download slot of containerd
 * without completing the blob. A direct download survives a short outage on its open connection, but the next request
 * in that slot may need a new one, and containerd fails the pull if it cannot connect. The control plane limits the
 * wait. Never rejects.
 */
export async function untilOnline(
  control: Pick<RegistryControl, 'isOffline'>,
  registry: string,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted && (await control.isOffline(registry).catch(() => false))) await delay(pollMs)
}
