import type { Digest } from '../../../base/core/digest.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { SpreadItem, SpreadReport, SpreadView } from '../../../base/core/spread.ts'

/** If this many extra nodes also end with incomplete copies, the cause is probably shared, and no further node is tried. */
const spareIncompleteCopies = 3
const incompleteReason =
  'the node can run the image but cannot serve it to peers: containerd skipped, discarded or lazily mounted some layers, and downloading them failed'

/** A target node of an order. */
export interface SpreadMember {
  readonly peerId: PeerId
  readonly name: string
  readonly zone: string
  readonly isReachable: boolean
}

export interface WantedImage {
  readonly name: string
  readonly digest?: Digest
}

export interface SpreadSchedulerOptions {
  readonly images: readonly WantedImage[]
  /** Maximum number of nodes that pull concurrently. */
  readonly atOnce: number
  /** The order ends once this many nodes hold the images. Default: all nodes. */
  readonly copies?: number
}

interface ImageState {
  readonly name: string
  /** Provisional until `isConfirmed`: either the user specified it, or the lead has finished its pull. */
  digest: Digest | undefined
  isConfirmed: boolean
  /** The node that resolves the tag, using its containerd's credentials. */
  lead: PeerId | undefined
  /** Nodes that failed as the lead. */
  readonly failed: Set<PeerId>
  reason: string | undefined
  warning?: string
}

interface NodeState {
  member: SpreadMember
  hasStarted: boolean
  /** Why the node rejected the order. */
  refusal: string | undefined
  readonly reports: Map<string, SpreadReport>
  bytes: number
  bytesAtMs: number
  bytesPerSecond: number
  /** The cached state, valid while `version` is current. Thousands of nodes are evaluated several times a second. */
  known: { readonly version: number; readonly state: SpreadNode['state'] } | undefined
}

type SpreadNode = SpreadView['nodes'][number]

/**
 * Assigns images to nodes so that all get the same digests. One node, the lead, resolves a tag by pulling it. The others pull
 * by digest as soon as it is known. The class is pure: its caller polls the nodes and passes in their reports.
 */
export class SpreadScheduler {
  readonly #options: SpreadSchedulerOptions
  /** By name. */
  readonly #images: ReadonlyMap<string, ImageState>
  readonly #nodes = new Map<PeerId, NodeState>()
  /** Incremented whenever an image changes, to invalidate the cached node states. */
  #version = 0

  constructor(options: SpreadSchedulerOptions) {
    this.#options = options
    this.#images = new Map(options.images.map((image) => [image.name, newImage(image)]))
  }

  /** Takes the current members in order of preference and returns the items to send to each. Most nodes share one array. */
  step(members: readonly SpreadMember[]): ReadonlyMap<PeerId, readonly SpreadItem[]> {
    for (const member of members) {
      const known = this.#nodes.get(member.peerId)
      if (known === undefined) this.#nodes.set(member.peerId, newNode(member))
      else setMember(known, member)
    }
    const named = new Set(members.map(({ peerId }) => peerId))
    for (const [peerId, node] of this.#nodes) {
      if (!named.has(peerId)) setMember(node, { ...node.member, isReachable: false })
    }
    this.#startNodes()
    for (const image of this.#images.values()) if (!image.isConfirmed) this.#assignLead(image)
    // Nodes that failed to resolve a tag have freed their slots.
    this.#startNodes()
    const leads = new Set(
      [...this.#images.values()].flatMap(({ isConfirmed, lead }) => (isConfirmed ? [] : [lead])),
    )
    const forOthers = this.#itemsFor(undefined)
    const assignments = new Map<PeerId, readonly SpreadItem[]>()
    for (const [peerId, node] of this.#nodes) {
      if (isWorking(node)) assignments.set(peerId, leads.has(peerId) ? this.#itemsFor(peerId) : forOthers)
    }
    return assignments
  }

  recordReports(peerId: PeerId, reports: readonly SpreadReport[], nowMs: number): void {
    const node = this.#nodes.get(peerId)
    if (node === undefined) return
    node.known = undefined
    for (const report of reports) {
      const image = this.#images.get(report.name)
      if (image === undefined) continue
      if (image.lead === peerId && !image.isConfirmed) this.#recordLeadReport(image, peerId, report)
      // A node that failed to resolve a tag may still pull by digest once another node has resolved it.
      const isLookup = report.state === 'failed' && report.digest === undefined
      if (isLookup) node.reports.delete(report.name)
      else node.reports.set(report.name, report)
    }
    const bytes = [...node.reports.values()].reduce((sum, report) => sum + report.bytes, 0)
    const seconds = (nowMs - node.bytesAtMs) / 1000
    if (seconds <= 0) return
    const rate = Math.max(0, bytes - node.bytes) / seconds
    node.bytesPerSecond = node.bytesAtMs === 0 ? 0 : Math.round((node.bytesPerSecond + rate) / 2)
    node.bytes = bytes
    node.bytesAtMs = nowMs
  }

  /** Records that a node rejected the order. */
  recordRefusal(peerId: PeerId, reason: string): void {
    const node = this.#nodes.get(peerId)
    if (node === undefined) return
    node.refusal = reason
    node.known = undefined
  }

  state(): 'running' | 'done' | 'failed' {
    const states = [...this.#nodes.values()].map((node) => this.#stateOf(node))
    const isEnough = this.#missingCopies() <= 0
    const canContinue = states.includes('pulling') || (states.includes('waiting') && !this.#hasGivenUp())
    if (!isEnough && canContinue) return 'running'
    // A node that is down does not fail the order, because it can pull on demand when it returns.
    const isEverywhere =
      states.includes('done') && states.every((state) => state === 'done' || state === 'down')
    const isGood = this.#options.copies === undefined ? isEverywhere : isEnough
    return isGood ? 'done' : 'failed'
  }

  view(): Pick<SpreadView, 'state' | 'images' | 'nodes'> {
    const nodes = [...this.#nodes.values()].map((node) => this.#viewOf(node))
    return {
      state: this.state(),
      images: [...this.#images.values()].map(
        ({ name, digest = null, isConfirmed, reason = null, warning }) => ({
          name,
          digest,
          reason: isConfirmed ? null : reason,
          ...(warning !== undefined && { warning }),
        }),
      ),
      // With `copies`, omit the nodes that were not needed.
      nodes: this.#options.copies === undefined ? nodes : nodes.filter(({ state }) => state !== 'waiting'),
    }
  }

  /** Starts waiting nodes, up to the concurrency limit and the number of missing copies. */
  #startNodes(): void {
    if (this.#hasGivenUp()) return
    const states = [...this.#nodes.values()].map((node) => this.#stateOf(node))
    const active = states.filter((state) => state === 'pulling').length
    let freeSlots = Math.min(this.#options.atOnce - active, this.#missingCopies() - active)
    for (const node of this.#nodes.values()) {
      if (freeSlots <= 0) return
      if (node.hasStarted || !node.member.isReachable || node.refusal !== undefined) continue
      node.hasStarted = true
      node.known = undefined
      freeSlots -= 1
    }
  }

  #hasGivenUp(): boolean {
    const { copies } = this.#options
    return (
      copies !== undefined &&
      [...this.#nodes.values()].filter(lacksLayers).length >= copies + spareIncompleteCopies
    )
  }

  /** The number of copies still needed; infinite without `copies`. */
  #missingCopies(): number {
    const { copies = Number.POSITIVE_INFINITY } = this.#options
    return copies - [...this.#nodes.values()].filter((node) => this.#stateOf(node) === 'done').length
  }

  /** Replaces a missing, failed or unreachable lead with a node that has not tried yet. */
  #assignLead(image: ImageState): void {
    const isEligible = (node: NodeState) => isWorking(node) && !image.failed.has(node.member.peerId)
    const lead = image.lead === undefined ? undefined : this.#nodes.get(image.lead)
    if (lead !== undefined && isEligible(lead)) return
    image.lead = this.#nodes.values().find(isEligible)?.member.peerId
    this.#version += 1
  }

  #recordLeadReport(
    image: ImageState,
    peerId: PeerId,
    { state, digest, reason, warning }: SpreadReport,
  ): void {
    this.#version += 1
    if (digest !== undefined) image.digest = digest
    if (state === 'done' && digest !== undefined) image.isConfirmed = true
    if (image.isConfirmed && typeof warning === 'string') image.warning = warning
    if (state !== 'failed') return
    image.failed.add(peerId)
    image.reason = reason
  }

  /** The items for a lead, or for all other nodes if `peerId` is undefined. */
  #itemsFor(peerId: PeerId | undefined): SpreadItem[] {
    return [...this.#images.values()].flatMap(({ name, digest, isConfirmed, lead }): SpreadItem[] => {
      if (!isConfirmed && lead !== undefined && lead === peerId) return [{ name, named: true }]
      return digest === undefined ? [] : [{ name, digest, named: isConfirmed }]
    })
  }

  /** Whether this node failed to resolve the tag and no other node is trying. */
  #isUnresolvable(image: ImageState, { member: { peerId } }: NodeState): boolean {
    return !image.isConfirmed && image.lead === undefined && image.failed.has(peerId)
  }

  #stateOf(node: NodeState): SpreadNode['state'] {
    if (node.known?.version !== this.#version) {
      node.known = { version: this.#version, state: this.#computeState(node) }
    }
    return node.known.state
  }

  #computeState(node: NodeState): SpreadNode['state'] {
    const { hasStarted, refusal, reports, member } = node
    if (refusal !== undefined) return 'failed'
    const states = [...this.#images.values()].map((image) =>
      this.#isUnresolvable(image, node) ? 'failed' : reports.get(image.name)?.state,
    )
    if (states.every((state) => state === 'done')) {
      return this.#options.copies !== undefined && lacksLayers(node) ? 'failed' : 'done'
    }
    if (!member.isReachable) return 'down'
    if (states.every((state) => state === 'done' || state === 'failed')) return 'failed'
    return hasStarted ? 'pulling' : 'waiting'
  }

  #viewOf(node: NodeState): SpreadNode {
    const { member, reports, bytesPerSecond } = node
    const state = this.#stateOf(node)
    const all = [...reports.values()]
    const sizes = [...this.#images.keys()].map((name) => reports.get(name)?.sizeBytes)
    const lost = [...this.#images.values()].find((image) => this.#isUnresolvable(image, node))?.reason
    const reason = node.refusal ?? all.find(({ state }) => state === 'failed')?.reason ?? lost
    const incomplete = [incompleteReason, ...all.flatMap((report) => report.reason ?? []).slice(0, 1)].join(
      ': ',
    )
    return {
      name: member.name,
      peerId: member.peerId,
      zone: member.zone,
      state,
      images: all.filter((report) => report.state === 'done').length,
      bytes: all.reduce((sum, report) => sum + report.bytes, 0),
      sizeBytes: sizes.includes(undefined) ? null : sizes.reduce<number>((sum, size = 0) => sum + size, 0),
      bytesPerSecond: state === 'pulling' ? bytesPerSecond : 0,
      reason: (state === 'done' ? undefined : reason) ?? (lacksLayers(node) ? incomplete : null),
    }
  }
}

function isWorking({ hasStarted, member, refusal }: NodeState): boolean {
  return hasStarted && member.isReachable && refusal === undefined
}

function lacksLayers({ reports }: NodeState): boolean {
  return reports.values().some(({ state, bytes, sizeBytes = 0 }) => state === 'done' && bytes < sizeBytes)
}

function newImage({ name, digest }: WantedImage): ImageState {
  const isConfirmed = digest !== undefined
  return { name, digest, isConfirmed, lead: undefined, failed: new Set(), reason: undefined }
}

function newNode(member: SpreadMember): NodeState {
  return {
    member,
    hasStarted: false,
    refusal: undefined,
    reports: new Map(),
    bytes: 0,
    bytesAtMs: 0,
    bytesPerSecond: 0,
    known: undefined,
  }
}

function setMember(node: NodeState, member: SpreadMember): void {
  if (node.member.isReachable !== member.isReachable) node.known = undefined
  node.member = member
}
