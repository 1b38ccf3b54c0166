/**
 * Pre-pulling. The node that runs `starling spread` coordinates an order (run.ts, plan/scheduler.ts): it signs a list of images
 * (order.ts) and keeps sending it to the target nodes. Each of them pulls the images (worker.ts) and responds with its progress.
 */

import { advice } from '../../base/core/advice.ts'
import type { MembershipService } from '../../base/core/cluster.ts'
import type { Credentials, KeyPair } from '../../base/core/credentials.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import { type PeerRpc, rpcProtocols } from '../../base/core/messaging.ts'
import type { AdminActions } from '../../base/core/ops-view.ts'
import { isReachable, type Member } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Service } from '../../base/core/ports.ts'
import type { Reference } from '../../base/core/reference.ts'
import type { SpreadReport, SpreadsView, SpreadView } from '../../base/core/spread.ts'
import { orderAcrossZones } from '../copies/plan/zone-order.ts'
import { readOrder } from './order.ts'
import type { SpreadMember } from './plan/scheduler.ts'
import { type ParsedRequest, readRequest } from './request.ts'
import { type SpreadAnswer, SpreadRun } from './run.ts'
import { SpreadWorker, type SpreadWorkerOptions } from './worker.ts'

const timeoutMs = 5_000
const maxAnswerSizeBytes = 2 ** 20
/** Number of orders retained so that clients can still read their results. */
const maxKept = 16

export interface SpreadNetwork {
  readonly membership: Pick<MembershipService, 'self' | 'members'>
  readonly rpc: PeerRpc
}

export interface SpreadOptions extends SpreadWorkerOptions {
  readonly credentials: Credentials
  /** False if `spread: false` is configured. */
  readonly isAllowed: () => boolean
  readonly defaultMaxDiskPercent?: () => number
  readonly isMirrored: (registry: string) => boolean
  /** The live nodes that hold the complete image, according to the local catalog. */
  readonly holders: (reference: Reference) => readonly PeerId[]
  /**
   * Returns the CA that signs orders, from the given directory or from this node's own keys.
   * @throws StarlingError USAGE if there is no CA key, TRUST_FILE_INVALID, TRUST_FILE_UNSAFE
   */
  readonly authority: (folder: string | undefined) => Promise<KeyPair>
}

/** Coordinates this node's pre-pull orders and executes the orders that it receives. */
export interface SpreadService extends Service {
  readonly admin: AdminActions<`spread-${string}`>
  view(): SpreadsView
  /** Attaches the service to a peer network, replacing the previous one. */
  use(network: SpreadNetwork): void
}

export function createSpreadService(options: SpreadOptions): SpreadService {
  const { credentials, clock, log, metrics, isPrivate, isMirrored } = options
  const worker = new SpreadWorker(options)
  const runs = new Map<string, { readonly run: SpreadRun; readonly done: Promise<void> }>()
  let network: SpreadNetwork | undefined

  function answer(from: PeerId, frame: Uint8Array): SpreadAnswer | undefined {
    if (!options.isAllowed())
      return { refused: 'pre-pulling is disabled by spread: false in config.yaml on this node' }
    const { serverCaPem } = credentials.current()
    try {
      const reports = worker.accept(readOrder(frame, { from, serverCaPem, nowMs: clock.wallMs() }))
      return reports === 'busy' ? undefined : { reports }
    } catch (error) {
      const reason = describeError(error)
      metrics.count('starling_spread_refusals_total')
      log.warn({ peer: from, reason }, 'rejected a pre-pull order')
      return { refused: reason }
    }
  }

  async function ask({ rpc, membership }: SpreadNetwork, peerId: PeerId, frame: Uint8Array) {
    if (peerId === membership.self().record.peerId) return answer(peerId, frame)
    try {
      const [text] = await rpc.request(peerId, rpcProtocols.spread, frame, { timeoutMs, maxAnswerSizeBytes })
      return text === undefined || text.length === 0 ? undefined : readAnswer(text)
    } catch {
      return undefined
    }
  }

  async function start(body: unknown): Promise<SpreadView> {
    const wanted = readRequest(body, options.defaultMaxDiskPercent?.())
    const peerNetwork = network
    if (peerNetwork === undefined) {
      throw new StarlingError('USAGE', 'this node mirrors no registry, so it has no peers', {
        hint: 'run the command on a node that mirrors a registry',
      })
    }
    const skipped: SpreadView['images'][number][] = []
    const images = [...wanted.images].flatMap(([name, reference]) => {
      const { digest } = reference
      const reason = skipReason(reference, wanted)
      if (reason === undefined) return [{ name, ...(digest === undefined ? {} : { digest }) }]
      skipped.push({ name, digest: digest ?? null, reason })
      return []
    })
    const serverCa = await options.authority(wanted.authority)
    const self = peerNetwork.membership.self().record.peerId
    const holders = wanted.copies === undefined ? undefined : holdersOfAll([...wanted.images.values()])
    const members = (): SpreadMember[] => {
      const all = selectMembers(peerNetwork.membership.members(), wanted)
      return holders === undefined ? all : orderAcrossZones(all, holders)
    }
    if (members().length === 0) {
      throw new StarlingError('NOT_FOUND', 'no node matches the selection', {
        hint: `list node names and zones with ${advice.command('peers')}`,
      })
    }
    const { pinMs, maxDiskPercent, atOnce, copies, bytesPerSecond } = wanted
    const run = new SpreadRun({
      images,
      skipped,
      atOnce,
      ...(copies === undefined ? {} : { copies }),
      terms: {
        by: self,
        pinMs,
        maxDiskPercent,
        private: wanted.private,
        ...(copies !== undefined && { complete: true }),
        ...(bytesPerSecond === undefined ? {} : { bytesPerSecond }),
      },
      serverCa,
      members,
      ask: (peerId, frame) => ask(network ?? peerNetwork, peerId, frame),
      clock,
    })
    log.info(
      { audit: 'spread', order: run.id, images: images.map(({ name }) => name) },
      'audit: a pre-pull was ordered',
    )
    const done = run.work().then(() => {
      const { state } = run.view()
      log.info({ order: run.id, state }, 'pre-pull order finished')
    })
    runs.set(run.id, { run, done })
    for (const [id, old] of runs) {
      if (runs.size <= maxKept) break
      if (old.run.view().state !== 'running') runs.delete(id)
    }
    return run.watch()
  }

  function holdersOfAll([first, ...others]: readonly Reference[]): ReadonlySet<PeerId> {
    let common = new Set(first === undefined ? [] : options.holders(first))
    for (const reference of others) common = common.intersection(new Set(options.holders(reference)))
    return common
  }

  function skipReason(reference: Reference, wanted: ParsedRequest): string | undefined {
    if (!isMirrored(reference.registry))
      return `${reference.registry} is not mirrored: ${advice.mirror(reference.registry)}`
    const isSkipped = !wanted.private && isPrivate(reference)
    return isSkipped
      ? 'the image is private: use --as-pods, or --private to let any pod on the nodes run it'
      : undefined
  }

  function find(body: unknown) {
    const { id } = (body ?? {}) as { id?: unknown }
    const found = typeof id === 'string' ? runs.get(id) : undefined
    if (found !== undefined) return found
    throw new StarlingError('NOT_FOUND', 'the order no longer exists; the node may have restarted')
  }

  return {
    admin: {
      'spread-start': start,
      'spread-show': async (body) => find(body).run.watch(),
      'spread-stop': async (body) => {
        const { run, done } = find(body)
        run.stop()
        await done
        return run.view()
      },
    },
    view: () => ({ given: [...runs.values()].map(({ run }) => run.view()), fetching: worker.view() }),
    use(next) {
      network = next
      next.rpc.handle(rpcProtocols.spread, (from, frame) => {
        const response = answer(from, frame)
        return [Buffer.from(response === undefined ? '' : JSON.stringify(response))]
      })
    },
    start: () => worker.start(),
    async stop() {
      for (const { run } of runs.values()) run.stop()
      await Promise.all([...runs.values()].map(({ done }) => done))
      await worker.stop()
    },
  }
}

function selectMembers(members: readonly Member[], { nodes, zones, except }: ParsedRequest): SpreadMember[] {
  return members
    .filter(({ state }) => state !== 'left')
    .filter(({ record: { name, peerId, zone } }) => {
      const isIn = (list: readonly string[]) => list.includes(name) || list.includes(peerId)
      if (isIn(except) || (nodes !== undefined && !isIn(nodes))) return false
      return zones === undefined || zones.includes(zone)
    })
    .map(({ record: { peerId, name, zone }, state }) => ({
      peerId,
      name,
      zone,
      isReachable: isReachable(state),
    }))
}

/** Checks only the fields that the progress calculation needs. */
function readAnswer(text: Uint8Array): SpreadAnswer {
  const { refused, reports } = JSON.parse(Buffer.from(text).toString('utf8')) as {
    refused?: unknown
    reports?: unknown
  }
  if (typeof refused === 'string') return { refused: refused.slice(0, 500) }
  const isReport = (report: Partial<SpreadReport> | null) =>
    typeof report?.name === 'string' && typeof report.state === 'string' && Number.isFinite(report.bytes)
  if (Array.isArray(reports) && reports.every(isReport)) return { reports }
  throw new StarlingError('WIRE_MALFORMED', 'the node sent a malformed response')
}
