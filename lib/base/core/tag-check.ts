import type { Digest } from './digest.ts'
import type { ManifestHead } from './lookup.ts'

/** The result of Starling's anonymous request for a tag. Only `served` also holds for containerd, which has other credentials and routes. */
export type TagCheck =
  | { readonly state: 'served'; readonly digest: Digest; readonly head?: ManifestHead | undefined }
  | {
      readonly state: 'refused' | 'missing'
      /** Containerd may get the tag with the node's credentials. Some registries hide private images behind 404. */
      readonly hasCredentials: boolean
      /** A host after the refusing one serves the tag. */
      readonly isServedLater?: true
      /** The digest of a document that a host has sent with the status 200 in place of the manifest, such as a maintenance page. */
      readonly page?: Digest
    }
  | { readonly state: 'no-upstream' }
  /** `isSilent`: the hosts that send no response are ones that Starling has reached before, and whose names resolve. */
  | ({ readonly state: 'down'; readonly isSilent?: true } & Failure)
  /** Only containerd can find out, because it has other hosts or TLS settings, or because it waits longer for a registry that is `late`. */
  | ({ readonly state: 'undecided'; readonly late?: 'slow' | 'unresponsive' } & Failure)

interface Failure {
  readonly problem: string
  /** Another host has responded, so the failure is no fact about the registry's other tags. */
  readonly isPartial?: true
}
