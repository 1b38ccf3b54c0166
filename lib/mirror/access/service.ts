import type { UpstreamReach } from '../../adapters/upstream/upstream-reach.ts'
import { hasOutageException } from '../../base/core/access-policy.ts'
import { forEachBounded } from '../../base/core/bounded.ts'
import {
  type CatalogService,
  isMirrored,
  type MembershipService,
  type MirrorSet,
} from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { StoreChange } from '../../base/core/content-store.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { type PeerRpc, rpcProtocols } from '../../base/core/messaging.ts'
import { isReachable } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Logger, Rng, Service } from '../../base/core/ports.ts'
import { isRepository } from '../../base/core/reference.ts'
import type { AccessSettings } from '../../base/core/settings.ts'
import { shuffled } from '../../base/core/shuffled.ts'
import { isLocalHost } from '../../base/system/local-host.ts'
import { Poll } from '../../base/system/poll.ts'
import { shareReads } from '../../base/system/shared-reads.ts'
import { AirGaps, type AirGapsOptions } from './air-gaps.ts'
import { type Basis, basisOf } from './basis.ts'
import { Endpoints, type EndpointsOptions } from './endpoints.ts'
import { Evidence } from './evidence.ts'
import { type GrantFacts, Grants } from './grants.ts'
import { HeldImages, stepIntervalMs } from './held-images.ts'
import { askPeer, decodeQuery, encodeReport } from './messages.ts'
import { OpenImages, type OpenImagesOptions } from './open-images.ts'
import { checkPull } from './pull-checks.ts'
import { RequestAccess, type RequestAccessOptions } from './request-access.ts'
import { takeTurns } from './request-turns.ts'
import type { Audience } from './shared-evidence.ts'
import type { UnverifiedRegistry } from './unverified-registries.ts'
import type { HeldImage } from './verdict.ts'
import { WithdrawalChecks, type WithdrawalChecksOptions } from './withdrawal-checks.ts'
import { Withdrawals, withdrawalsFile } from './withdrawals.ts'

/** A query of the cluster goes to this many holders and this many other members, at most. */
const maxAsked = 8
/** Every first pull of an image queries holders, so it uses fewer. */
const maxHoldersPerPull = 3
const listedProbeIntervalMs = 60_000

export interface ImageAccessOptions
  extends Pick<OpenImagesOptions, 'clock' | 'settings' | 'isDeclared'>,
    Pick<WithdrawalChecksOptions, 'isInUse'>,
    Pick<RequestAccessOptions, 'originalsOf' | 'readLocal' | 'parentsOf'> {
  readonly client: OpenImagesOptions['client'] & EndpointsOptions['client'] & AirGapsOptions['client']
  readonly upstream: Pick<UpstreamReach, 'responds'>
  readonly rpc: PeerRpc
  readonly membership: Pick<MembershipService, 'members'>
  readonly catalog: CatalogService
  readonly config: Pick<NodeConfig, 'dataDir'>
  readonly mirrors: () => MirrorSet
  readonly rng: Rng
  readonly log: Logger
}

export interface ImageAccessService extends Service {
  readonly images: OpenImages
  readonly requests: RequestAccess
  readonly airGaps: Pick<AirGaps, 'revision'>
  readonly withdrawals: Pick<Withdrawals, 'list'>
  readonly checks: Pick<WithdrawalChecks, 'recheckClosed' | 'tagChecked'>
  /** The settings as the rules see them, with the cluster's knowledge of each registry. */
  settings(): AccessSettings
  /** Why any pod may pull an image. Never rejects. */
  basisOf(image: HeldImage): Promise<Basis | undefined>
  /** The grants of this node and of its live peers. */
  grantsOf(image: BlobName): GrantFacts
  /** Registries that count as air-gapped, sorted. */
  absent(): readonly string[]
  unverified(): readonly UnverifiedRegistry[]
  storeChanged(change: StoreChange): void
  settingsChanged(): void
  /** Runs one step of the periodic requests about local images. Never rejects. */
  classify(): Promise<void>
  /** Is this a registry in the `private` list that was probed and has never responded? */
  neverResponded(registry: string): boolean
}

/** Connects the access rules to the disk, the store and the peers, and probes the registries in the `private` list. */
export function createImageAccess(given: ImageAccessOptions): ImageAccessService {
  let extended: { readonly from: AccessSettings; readonly settings: AccessSettings } | undefined
  function settings(): AccessSettings {
    const from = given.settings()
    if (extended?.from !== from)
      extended = { from, settings: { ...from, hasWithheld: (registry) => grants.hasWithheld(registry) } }
    return extended.settings
  }
  const options = { ...given, settings }
  let timer: NodeJS.Timeout | undefined
  const evidence = new Evidence(options.config.dataDir, options.log)
  const grants = new Grants({ ...options, evidence })
  const endpoints = new Endpoints({
    ...options,
    evidence,
    isLocal: isLocalHost,
    onChange: () => grants.update(),
  })
  const withdrawals = new Withdrawals({
    ...options,
    held: () => grants.pulledImages(),
    file: withdrawalsFile(options.config.dataDir, options.log),
  })
  const inTurn = takeTurns(options.clock)
  const images = new OpenImages({
    ...options,
    withdrawals,
    // Its own requests are all periodic.
    endpoints: {
      refresh: (registry) => endpoints.refresh(registry),
      stateOf: (registry, source) => endpoints.stateOf(registry, source),
      probeImage: (name, how) => inTurn(name.registry, () => endpoints.probeImage(name, how)),
    },
    evidence,
    grants,
    askPeers: (query, audience) =>
      recipients(query, audience, options).map((peerId) => askPeer(options.rpc, peerId, query)),
  })
  const rankOf = (image: HeldImage) => precedingHolders(image, options).length
  const checks = new WithdrawalChecks({
    ...options,
    withdrawals,
    endpoints,
    evidence,
    grants,
    rankOf,
    inTurn,
    peers: images.peers,
  })
  const airGaps = new AirGaps({ client: options.client, unverified: images.unverified, clock: options.clock })
  const usesEvidence = () => settings().mode !== 'list' || hasOutageException(settings())
  const save = () => (usesEvidence() ? evidence.save() : evidence.settled())
  const held = new HeldImages({
    ...options,
    endpoints,
    evidence,
    images,
    grants,
    rankOf,
  })
  async function classify(): Promise<void> {
    if (!usesEvidence()) return
    await Promise.all([held.step(), images.recheckUnverified(), settings().mode !== 'list' && checks.step()])
  }
  // Steps overlap, so that a slow registry delays no other.
  const classifier = new Poll(stepIntervalMs, async () => void classify())
  const saver = new Poll(stepIntervalMs, save)
  const probed = new Set<string>()

  async function probeListed(): Promise<void> {
    if (timer === undefined) return
    const registries = new Set(settings().listed.map((name) => name.replace(/\/.*/, '')))
    await forEachBounded(registries, maxAsked, async (registry) => {
      const isKnown = evidence.wasReached(registry) || options.catalog.repositories(registry).length > 0
      if (isKnown || !isMirrored(options.mirrors(), registry)) return
      const responds = await options.upstream.responds(registry)
      if (responds === true && timer !== undefined) evidence.addReached(registry)
      if (responds !== undefined) probed.add(registry)
    })
  }

  const forPulls = {
    endpoints: { probeImage: shareReads(endpoints.probeImage.bind(endpoints)) },
    images: {
      accessOf: images.accessOf.bind(images),
      unverified: images.unverified,
      peers: { learn: shareReads(images.peers.learn.bind(images.peers)) },
    },
    evidence,
    grants,
  }
  return {
    images,
    airGaps,
    withdrawals,
    checks,
    requests: new RequestAccess({
      ...options,
      images,
      onPull: (name) => void checks.recheckClosed(name),
      checkPull(manifest) {
        // Each host applies its own rewrites to the original name.
        const [repository = manifest.repository] = options.originalsOf(manifest.registry, manifest.repository)
        return checkPull({ ...manifest, repository }, forPulls)
      },
      isAirGapped: (registry) => airGaps.has(registry),
      isImport: (image) => grants.of(image).importProof !== undefined || grants.isStaged(image),
    }),
    classify,
    settings,
    basisOf: (image) => basisOf(image, { images, grants, evidence, endpoints, settings }),
    grantsOf: (image) => grants.of(image),
    absent: () => images.absent(),
    unverified: () => images.unverified.list(),
    neverResponded: (registry) => probed.has(registry) && !evidence.wasReached(registry),
    storeChanged: (change) => held.storeChanged(change),
    settingsChanged() {
      grants.update()
      void probeListed()
    },
    async start() {
      await Promise.all([evidence.load(), withdrawals.load()])
      options.rpc.handle(rpcProtocols.reached, async function* (_, frame) {
        const query = decodeQuery(frame)
        // A recheck puts these names into a URL.
        const isValid = isRepository(query.repository) && isMirrored(options.mirrors(), query.registry)
        yield encodeReport(await images.report(isValid ? query : { ...query, purpose: 'read' }))
      })
      timer = setInterval(probeListed, listedProbeIntervalMs).unref()
      void probeListed()
      classifier.start()
      saver.start()
    },
    async stop() {
      clearInterval(timer)
      timer = undefined
      // A running probe may take seconds, and its result is not worth a slower shutdown.
      void classifier.stop()
      await saver.stop()
      await Promise.all([save(), withdrawals.settled()])
    },
  }
}

/** The live holders whose peer ID is lower than this node's. */
function precedingHolders(
  { registry, digest }: HeldImage,
  { membership, catalog }: ImageAccessOptions,
): PeerId[] {
  const members = membership.members()
  const own = members.find(({ self }) => self)?.record.peerId ?? ''
  return catalog.findHolders(registry, digest, members.length).peers.filter((peerId) => peerId < own)
}

/** The leader is the holder with the lowest peer ID. There is no recipient if that is this node. */
function recipients(image: HeldImage, audience: Audience, options: ImageAccessOptions): readonly PeerId[] {
  const { membership, catalog, rng } = options
  const holders = (limit: number) => catalog.findHolders(image.registry, image.digest, limit).peers
  if (audience === 'holders') return holders(maxHoldersPerPull)
  if (audience === 'leader') return precedingHolders(image, options).sort().slice(0, 1)
  const others = membership.members().filter(({ self, state }) => !self && isReachable(state))
  const sample = shuffled(others, rng).slice(0, maxAsked)
  return [...new Set([...holders(maxAsked), ...sample.map(({ record }) => record.peerId)])]
}
