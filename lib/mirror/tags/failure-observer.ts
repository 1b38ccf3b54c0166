import type { ManifestName } from '../../adapters/upstream/registry-client.ts'
import type { Miss } from '../../base/core/lookup.ts'
import type { RequestedPart } from './pull-records.ts'

/** Learns of the pulls that fail, and supplies the cause for containerd's error. It decides no pull. */
export interface FailureObserver {
  /** Call for each request that follows containerd's own attempt at the registry. */
  registryFailed(registry: string): void
  /** Call when a pull begins. */
  retried(name: ManifestName): void
  /** Call when the cluster has resolved the name. */
  resolved(name: ManifestName): void
  /** Records a name that no host has resolved. `isMissing` means that containerd's own "not found" is right. Never rejects. */
  unresolved(name: ManifestName, miss: Miss): Promise<{ cause: string; isMissing: boolean }>
  /**
   * Records a manifest or blob that the registry has not served, and returns the cause.
   * @param isLeftToRegistry see `PrivateManifests`
   */
  unserved(part: RequestedPart, isLeftToRegistry: boolean): string
  /** The cause of a recent failure to download the part. */
  causeOf(part: RequestedPart): string | undefined
}
