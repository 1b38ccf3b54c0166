import type { AccessPolicy } from './access-policy.ts'
import type { DiskLimits } from './disk-space.ts'
import type { Endpoint } from './peer.ts'

/** The longest Kubernetes node name (an RFC 1123 subdomain). */
export const maxNodeNameLength = 253

export interface ContainerdStoreConfig {
  readonly type: 'containerd'
  readonly socket: string
  readonly namespaces: readonly string[]
  /** Containerd's content directory. If undefined, it is queried from containerd. */
  readonly contentPath: string | undefined
}

export interface OciLayoutStoreConfig {
  readonly type: 'oci-layout'
  readonly path: string
}

export interface TrustFiles {
  readonly serverCa: string
  readonly clientCa: string
  readonly servingCert: string
  readonly servingKey: string
  readonly clientCert: string
  readonly clientKey: string
  readonly psk: string
  readonly identity: string
  /** The signed revocation list. The file is optional. */
  readonly revocations?: string
}

/** The kubelet's certificates and keys, the cluster's CAs and the PSK. */
export type KubeletFiles = Omit<TrustFiles, 'identity' | 'revocations'>

/** With `current`, Starling checks each tag at the registry, and peers resolve imports and the tags that the registry cannot. */
export type ResolveTags = boolean | 'current'

/** A setting by registry host. `*` covers the other registries. */
export type ByRegistry<T> = Readonly<Record<string, T> & { '*': T }>

export type DisputedTags = 'auto' | 'refuse' | 'majority'

/** Upload or download limits. An unlimited rate is infinity. */
export interface FlowConfig {
  readonly bytesPerSecond: number
  readonly bytesPerSecondPerPeer: number
  /** The maximum number of concurrent blob requests. */
  readonly atOnce: number
  readonly atOncePerPeer: number
}

/** The settings for transfers between nodes. */
export interface TransferConfig {
  /** With `off`, neither the sender nor the receiver verifies blobs. */
  readonly verify: 'full' | 'off'
  /** The length of a peer's first quarantine for corrupt data. */
  readonly quarantineMs: number
  /** Larger blobs may come from several holders in parallel. */
  readonly stripeThresholdBytes: number
  /** The maximum number of holders for one blob. */
  readonly stripeWidth: number
  /** Temporary disk space for layers that arrive before containerd requests them. Zero disables that. */
  readonly readAheadBytes: number
  /** If true, a transfer stays with a peer that delivers data, even if another source is faster. */
  readonly metered: boolean
  /** Whether lazy snapshotters may mount layers from this mirror. */
  readonly lazyPulls: boolean
  /** A mounted layer is copied into the store only if disk usage then stays within this percentage. */
  readonly lazyMaxDiskPercent: number
  readonly upload: FlowConfig
  readonly download: FlowConfig
}

/** The settings for joining a server. */
export interface JoinConfig {
  /** Base URL of a server, `https://host:port`. */
  readonly server: string
  /** The join token. The file that contains it must have mode 0600. */
  readonly token: string | undefined
  /** File of the token, mode 0600. */
  readonly tokenFile: string | undefined
}

/** The server role: everything that is not used by `starling agent`. */
export interface SupervisorConfig {
  readonly listen: readonly Endpoint[]
  /** The addresses that nodes connect to. Defaults to `listen`, with wildcards replaced by the machine's addresses. */
  readonly advertise: readonly Endpoint[]
  /** Additional names and addresses for the certificate, such as a load balancer's. */
  readonly names: readonly string[]
  /** The validity period of issued certificates. */
  readonly certificateLifetimeMs: number
  /** How long an absent agent's name stays reserved. */
  readonly keepNamesMs: number
  /** Enables mirroring on all nodes of the cluster. */
  readonly embeddedRegistry: boolean
  /** Serves `/metrics` on the supervisor port. */
  readonly metrics: boolean
}

/** The images to replicate, with their number of copies. */
export interface KeepConfig {
  /** The first matching rule applies. `images` has the syntax of `private`. */
  readonly rules: readonly { readonly images: string; readonly copies: number }[]
  /** A node receives no further replicas once they use this much disk space. */
  readonly budgetBytes: number
}

/** The copies of the images that containers have used. */
export interface KeepUsedConfig {
  /** An image is kept for this long after its last use. */
  readonly periodMs: number
  readonly copies: number
  /** The limit on each node. A percentage refers to the size of the image disk. */
  readonly budget: { readonly percent: number } | { readonly bytes: number }
  /** Registries or repository prefixes. */
  readonly exclude: readonly string[]
  /** A copy may go to a zone in which no node has the image. */
  readonly crossZones: boolean
}

/** The effective configuration: defaults filled in, durations in milliseconds, sizes in bytes, deep-frozen. */
export interface NodeConfig {
  readonly node: { readonly name: string; readonly zone: string }
  readonly dataDir: string
  /** Path of registries.yaml. */
  readonly registries: string
  /** The content of registries.yaml, if an embedding program supplies it. No file is read then. */
  readonly registriesText?: string
  /** From a first line `# revision: ID` in the file, with which the Helm chart identifies its values. */
  readonly revision?: string
  /** The role that the configuration was validated for, if any. */
  readonly role?: 'agent' | 'server'
  readonly registry: {
    readonly listen: readonly Endpoint[]
    /** On loopback, for a containerd that can't be given a client certificate. */
    readonly plainListen?: Endpoint
    /** Threads that serve the registry API. */
    readonly workers: number
    /** A transfer fails over to the next holder after this time without data. */
    readonly stallTimeoutMs: number
    readonly maxConnections: number
  }
  /** The listener for new nodes, if it is enabled. It uses the hosts of `registry.listen`. */
  readonly boot?: { readonly port: number; readonly dir: string }
  readonly p2p: {
    readonly listen: readonly Endpoint[]
    /**
     * The addresses that peers connect to. Defaults to `listen`, with wildcards replaced by the machine's addresses.
     */
    readonly advertise: readonly Endpoint[]
    readonly udp: boolean
  }
  /** The peers to join through. All A and AAAA records of a name are used. */
  readonly bootstrap: readonly { readonly host: string; readonly port: number }[]
  readonly store: ContainerdStoreConfig | OciLayoutStoreConfig
  /** The interval between complete scans of the store, which find changes that raised no event. */
  readonly auditIntervalMs: number
  readonly trust: TrustFiles
  /** The directory with the cluster's CAs and PSK, from which the node issues its own trust files. */
  readonly trustAuthority?: string
  /** The files that the node copies to its trust files. Only certificates of kubelets are then accepted. */
  readonly trustKubelet?: KubeletFiles
  readonly ops: { readonly socket: string; readonly listen: Endpoint | undefined }
  /** `/healthz`, `/readyz` and, by choice, `/metrics` over plain HTTP. */
  readonly health?: { readonly listen: Endpoint; readonly metrics: boolean }
  readonly log: { readonly level: 'debug' | 'info' | 'warn' | 'error' }
  /** The directory of archives to import, and the platform to keep, such as `all` or `linux/amd64`. */
  readonly images: { readonly dir: string; readonly platform: string }
  readonly shutdownGraceMs: number
  /** The directory of containerd's `hosts.toml` files. */
  readonly certsDir: string
  /**
   * Images whose `registry/repository:tag` matches one of these regular expressions are neither announced nor served.
   */
  readonly excludeReferences: readonly string[]
  readonly transfer: TransferConfig
  /** Whether metrics are also exported under Spegel's names. */
  readonly metrics: { readonly spegelNames: boolean }
  readonly access: AccessPolicy
  /** They follow from `keepUsed.evictionPercent`, and apply to every feature even while keeping is off. */
  readonly diskLimits: DiskLimits
  /** Whether the tag `latest` is shared. */
  readonly shareLatest: boolean
  /** Whether shared images keep the layers that containerd would discard after unpacking. */
  readonly retainLayers: boolean
  /** Containerd never falls back to a mirrored registry. */
  readonly disableDefaultRegistryEndpoint: boolean
  /** The same for these hosts only. `*` stands for those without a hosts.toml of their own. */
  readonly blockedRegistries: readonly string[]
  /** The running node keeps `certsDir` up to date. */
  readonly manageHosts: boolean
  /** The node removes its entries from `certsDir` at a graceful shutdown. */
  readonly removeHostsAtStop: boolean
  /** The values of `resolveTags`. */
  readonly tagModes: ByRegistry<ResolveTags>
  /** Whether downloads are shared. */
  readonly flights: ByRegistry<boolean>
  /** The timeout for an unresponsive parent in a shared download. */
  readonly flightPatienceMs: number
  /** The policy for a tag on which nodes disagree. `auto` serves the majority only if containerd has no fallback. */
  readonly disputedTags: DisputedTags
  /** Whether the node accepts pre-pull orders. */
  readonly spread: boolean
  /** Replication rules. A node without any follows those of its servers. */
  readonly keep?: KeepConfig
  /** Present if enabled. */
  readonly keepUsed?: KeepUsedConfig
  /** `keepUsed.maxPerNode`, which also applies to the copies of `keep`. */
  readonly maxKeptCopies: number
  /** Present if enabled. */
  readonly prefetch?: { readonly kinds?: readonly string[] }
  /** Present if the node joins a server, which then issues the trust files in `dataDir`. */
  readonly join?: JoinConfig
  readonly supervisor: SupervisorConfig
}
