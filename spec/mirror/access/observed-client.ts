import { setImmediate } from 'node:timers/promises'
import { RegistryClient } from '../../../lib/adapters/upstream/registry-client.ts'

/** A real client whose background probes a test can wait for. */
export class ObservedClient extends RegistryClient {
  /** Several clients may share one list. */
  probes: Promise<unknown>[] = []

  override probeImage(...request: Parameters<RegistryClient['probeImage']>) {
    const probe = super.probeImage(...request)
    this.probes.push(probe)
    return probe
  }
}

/** Also waits for the probes that those in the list cause. */
export async function settled(probes: Promise<unknown>[]): Promise<void> {
  for (await setImmediate(); probes.length > 0; await setImmediate()) await Promise.all(probes.splice(0))
}
