import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import type { UpstreamReach } from '../../adapters/upstream/upstream-reach.ts'
import type { Build } from '../../base/archive/import-entries.ts'
import type { NodeSettings } from '../../base/config/settings-watcher.ts'
import type { CatalogService } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { ContentStore, StoreChange } from '../../base/core/content-store.ts'
import type { Credentials } from '../../base/core/credentials.ts'
import type { BlobName, RegistryControl } from '../../base/core/lookup.ts'
import type { Endpoint, Member, MemberChange } from '../../base/core/peer.ts'
import type { ListPods, ReadNamespace } from '../../base/core/pods.ts'
import type { Clock, Logger, Metrics, Rng, Service } from '../../base/core/ports.ts'
import type { Problem } from '../../base/core/problems.ts'
import type { Reference } from '../../base/core/reference.ts'
import type { Settings } from '../../base/core/settings.ts'
import type { RunningMembership } from '../../cluster/membership/options.ts'
import type { ClusterHost } from '../../cluster/network/host.ts'
import type { UdpTransport } from '../../cluster/network/udp-transport.ts'
import type { CloneGuard } from '../../cluster/peers/clone-guard.ts'
import type { DeclaredOutages } from '../access/declared-outages.ts'
import type { ImageAccessService } from '../access/service.ts'
import type { LoadNetwork } from '../activity/cluster-load.ts'
import type { FailedPulls } from '../activity/failed-pulls.ts'
import type { OutageFacts } from '../admission/outage-facts.ts'
import type { Predictions } from '../admission/predictions.ts'
import type { TagServices } from '../admission/references.ts'
import type { FlightMemory } from '../flights/options.ts'
import type { FlightsService } from '../flights/service.ts'
import type { IntegrityService } from '../registry/integrity/service.ts'
import type { RegistryService } from '../registry/threads/registry-service.ts'
import type { NewNodeTags } from '../routing/boot-lookups.ts'
import type { LastSeen } from '../routing/last-seen.ts'
import type { QuarantineService } from '../routing/quarantine/service.ts'
import type { SilenceView } from '../routing/ranking/peer-records.ts'
import type { UnfinishedLayers } from '../routing/unfinished.ts'
import type { MachineTags } from '../tags/machine-tags.ts'
import type { TagNotes } from '../tags/tag-notes.ts'
import type { AvoidedOf } from './avoided-peers.ts'
import type { CarrierRules } from './carriers.ts'
import type { ManifestReader } from './manifest-reader.ts'

export interface PeerNetworkOptions {
  readonly config: NodeConfig
  readonly credentials: Credentials
  /** Whether a server or the revocation list reports this node as revoked. */
  readonly isSelfRevoked: () => boolean
  readonly settings: Settings
  readonly role: 'agent' | 'server'
  /** Adds the bootstrap peers from a server or from Kubernetes to those `resolved` from the configuration. */
  readonly addPeers: (resolved: readonly Endpoint[]) => Promise<readonly Endpoint[]>
  readonly clock: Clock
  readonly rng: Rng
  readonly log: Logger
  readonly metrics: Metrics
  /** Reloads the trust files after one was written. */
  readonly trustChanged: () => Promise<void>
  readonly cloneGuard: Pick<CloneGuard, 'startedMs' | 'isEarlier' | 'yieldTo'>
  /** Reports whether upstream registries are reachable. */
  readonly upstream: UpstreamReach
  /** Undefined outside a pod. */
  readonly listPods?: ListPods | undefined
  readonly readNamespace?: ReadNamespace | undefined
  readonly registryClient: RegistryClient
  /** The operator's definition of a name for this node's platform. */
  readonly importedBuild: (name: string) => Build | undefined
  readonly unfinished?: () => UnfinishedLayers | undefined
  /** Whether containerd is known to keep layers after unpacking. */
  readonly keepsLayers: () => boolean
  readonly carriers?: CarrierRules
  readonly observer: NetworkObserver
  readonly flightMemory: FlightMemory
  /** The registry API, which receives the content's location and requests to verify blobs. */
  readonly registry: Pick<RegistryService, 'setSource' | 'inspect'>
}

export interface NodeTags extends TagServices, Predictions {
  readonly newNodes: NewNodeTags
  readonly notes: TagNotes
  readonly failures: FailedPulls
  readonly namespaces: OutageFacts
  /** Connects the records of namespaces with this node's containers. */
  followUses(lastUseMs: LastUse): void
  readonly declarations: DeclaredOutages
  readonly hints: Service
  storeChanged(change: StoreChange): void
  /** Without those of `failures`. */
  problems(): Problem[]
  /** The registries that need the mirror's second entry in hosts.toml, the most important first. */
  usedRegistries(): readonly string[]
}

/** Observes requests, store changes and membership changes. */
export interface NetworkObserver extends Pick<RegistryControl, 'requested' | 'answering'> {
  stored(change: StoreChange): void
  memberChanged(change: MemberChange): void
  /** Gets the connections of each new network. */
  connected(network: LoadNetwork): void
}

/**
 * The services that locate content: p2p transport, membership, catalog and store. `stop` announces no departure and
 * leaves `control` usable, so that a new network can replace this one.
 */
export interface PeerNetwork extends Service {
  readonly host: ClusterHost
  readonly udp: UdpTransport
  readonly membership: RunningMembership
  readonly catalog: CatalogService
  readonly store: ContentStore
  readonly integrity: IntegrityService
  readonly quarantine: QuarantineService
  readonly flights: FlightsService
  /** Decides which images are private. */
  readonly imageAccess: Pick<
    ImageAccessService,
    | 'settings'
    | 'checks'
    | 'withdrawals'
    | 'basisOf'
    | 'grantsOf'
    | 'absent'
    | 'images'
    | 'requests'
    | 'airGaps'
    | 'unverified'
    | 'neverResponded'
  >
  /** Handles the lookups of the registry API. */
  readonly control: RegistryControl
  /** Tags that `control` leaves to the registry while `starling spread` resolves them. */
  readonly bypassedTags: Set<Reference>
  /** Reads manifests and configs from the local store or from peers. */
  readonly manifests: Pick<ManifestReader, 'read'>
  /** Resolves tags for this machine's platform. */
  readonly machineTags: MachineTags
  readonly tags: NodeTags
  /** Ranks members as a blob request would. */
  order(members: readonly Member[]): readonly Member[]
  /** Why and until when a peer is avoided as a source. */
  readonly avoidedOf: AvoidedOf
  readonly heard: Pick<LastSeen, 'agoMs'>
  /** The peers whose registry port is unresponsive. */
  silence(): SilenceView
  /** See `SourceSelector.starvedAtMs`. */
  starvedAtMs(): number
  /** Applies the settings that may change while it runs. */
  applySettings(settings: Pick<NodeSettings, 'config' | 'mirrors'>): void
  /** Whether the store has been listed. */
  hasInventory(): boolean
  /** Announces this node's departure. Never throws. */
  leave(): Promise<void>
}

/** When a user has last run a build on this node. */
export type LastUse = (build: BlobName, userId: string) => number | undefined
