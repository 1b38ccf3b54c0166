import type { DisputedTags, KubeletFiles, ResolveTags, TrustFiles } from '../core/config.ts'
import type { KeepDocument, KeepUsedDocument } from './keep-section.ts'
import type { TransferDocument } from './transfer-section.ts'

/** The file after schema validation. Keys without a default may be undefined. */
export interface ConfigDocument {
  readonly node?: { readonly name?: string; readonly zone?: string }
  readonly dataDir?: string
  readonly registries?: string
  readonly registry?: {
    readonly listen?: string | readonly string[]
    readonly plainListen?: string | undefined
    readonly workers?: number
    readonly stallTimeout?: string
    readonly maxConnections?: number
  }
  readonly boot?: { readonly port?: number | undefined; readonly dir?: string }
  readonly transfer?: TransferDocument
  readonly p2p?: {
    readonly listen?: string | readonly string[]
    readonly advertise?: string | readonly string[]
    readonly udp?: boolean
  }
  readonly bootstrap?: readonly string[]
  readonly store?:
    | {
        readonly type?: 'containerd'
        readonly socket?: string
        readonly namespaces?: readonly string[]
        readonly contentPath?: string | undefined
      }
    | { readonly type: 'oci-layout'; readonly path: string }
  readonly auditInterval?: string
  readonly trust?:
    | 'files'
    | ({
        readonly dir?: string
        readonly authority?: string
        readonly kubelet?: KubeletFiles
      } & Partial<TrustFiles>)
  readonly server?: string | undefined
  readonly token?: string | undefined
  readonly tokenFile?: string | undefined
  readonly supervisor?: {
    readonly listen?: string | readonly string[]
    readonly advertise?: string | readonly string[]
    readonly names?: readonly string[]
    readonly certificateLifetime?: string
    readonly keepNames?: string
  }
  readonly 'embedded-registry'?: boolean
  readonly 'supervisor-metrics'?: boolean
  readonly ops?: { readonly socket?: string; readonly listen?: string | undefined }
  readonly health?: { readonly listen?: string | undefined; readonly metrics?: boolean }
  readonly log?: { readonly level?: 'debug' | 'info' | 'warn' | 'error' }
  readonly metrics?: { readonly spegelNames?: boolean }
  readonly images?: { readonly dir?: string; readonly platform?: string }
  readonly shutdownGrace?: string
  readonly certsDir?: string
  readonly excludeReferences?: readonly string[]
  readonly private?: string | readonly string[]
  readonly public?: {
    readonly imports?: boolean
    readonly repositories?: readonly string[]
    readonly duringOutage?: boolean | 'namespaces'
  }
  readonly shareLatest?: boolean
  readonly retainLayers?: boolean
  readonly spread?: boolean
  readonly keep?: KeepDocument
  readonly keepBudget?: string
  readonly keepUsed?: KeepUsedDocument
  readonly prefetch?: { readonly enabled?: boolean; readonly kinds?: readonly string[] }
  readonly 'disable-default-registry-endpoint'?: boolean
  readonly 'disable-default-endpoint'?: boolean
  readonly blockedRegistries?: readonly string[]
  readonly manageHosts?: boolean
  readonly removeHostsAtStop?: boolean
  readonly resolveTags?: ResolveTags | Readonly<Record<string, ResolveTags>>
  readonly flights?: boolean | Readonly<Record<string, boolean>>
  readonly flightPatience?: string
  readonly disputedTags?: DisputedTags
}
