import { describeError } from '../../base/core/errors.ts'
import { publicKeyFromPeerId } from '../../base/core/peer-id.ts'
import { TaskQueue } from '../../base/system/task-queue.ts'
import type { CatalogContext, MirroredRegistry } from './context.ts'
import type { EpochStore } from './epoch.ts'
import { reminderMs } from './replica/announcement-pace.ts'
import { type Checkpoint, signCheckpoint } from './replica/checkpoint.ts'
import { deltaContentBytes, encodeDelta } from './replica/delta.ts'
import { changeSize, type ElementChange, maxInventoryElements, noChange } from './replica/elements.ts'
import { areRedundant, takeOwnChanges } from './replica/own-changes.ts'
import { replace } from './replica/replace.ts'

/** A change that needs more messages than this is announced as a bare checkpoint, and peers fetch the content. */
const maxDeltasInRow = 4
const retryMs = 5_000
/**
 * The interval between announcements of layers during flights. It is shorter than the time for which a steward keeps track
 * of a node that has finished its download.
 */
const flightGapMs = 3000
/** The interval for layers that already have enough holders. */
const redundantGapMs = 5 * flightGapMs

/** Announces this node's inventories. It is their only writer and applies changes serially. */
export class CatalogPublisher {
  readonly #context: CatalogContext
  readonly #epochs: EpochStore
  /** The epoch to use for a registry's first announcement. */
  #epoch = 0
  /**
   * Set when a registry announced in `#epoch` is dropped. Mirroring it again needs a new epoch, to avoid reusing
   * sequence numbers.
   */
  #spent = false
  readonly #scheduled = new Set<MirroredRegistry>()
  readonly #postponed = new Set<MirroredRegistry>()
  readonly #sentMs = new WeakMap<MirroredRegistry, number>()
  /** The registries whose last announcement has added an image. */
  readonly #inSeries = new WeakSet<MirroredRegistry>()
  readonly #turns = new TaskQueue()

  constructor(context: CatalogContext, epochs: EpochStore) {
    this.#context = context
    this.#epochs = epochs
  }

  /**
   * Starts a new epoch.
   * @throws StarlingError DISK_FULL or CONFIG_INVALID if the epoch cannot be saved
   */
  async start(): Promise<void> {
    await this.#nextEpoch(await this.#epochs.load())
    for (const mirrored of this.#context.registries.values()) this.schedule(mirrored)
  }

  /** Resolves once all queued announcements have finished. */
  async stop(): Promise<void> {
    await this.#turns.settled()
  }

  dropped(mirrored: MirroredRegistry): void {
    if (mirrored.state.origins.self.checkpoint !== undefined) this.#spent = true
  }

  /** Schedules an announcement of a registry's pending changes. */
  schedule(mirrored: MirroredRegistry, delayMs = 0): void {
    if (this.#epoch === 0 || this.#scheduled.has(mirrored) || this.#context.isOver(mirrored)) return
    const sentMs = this.#sentMs.get(mirrored) ?? Number.NEGATIVE_INFINITY
    const { clock, rng } = this.#context.options
    const waitMs = Math.max(delayMs, this.#context.pace.waitMs(clock.monotonicMs(), sentMs, rng))
    this.#scheduled.add(mirrored)
    this.#context.timers.after(waitMs, () => {
      this.#scheduled.delete(mirrored)
      if (this.#layersInFlight(mirrored).length > 0 || this.#canWait(mirrored)) this.#postpone(mirrored)
      else this.#enqueue(mirrored, () => this.#announce(mirrored))
    })
  }

  /** A new node copies many images in a row, and each announcement costs every node CPU time, so redundant ones share a message. */
  #canWait(mirrored: MirroredRegistry): boolean {
    if (!this.#inSeries.has(mirrored)) return false
    const { name, state, pending } = mirrored
    const { flights, clock } = this.#context.options
    const quietMs = clock.monotonicMs() - (this.#sentMs.get(mirrored) ?? Number.NEGATIVE_INFINITY)
    if (flights === undefined || pending.size === 0 || quietMs >= flightGapMs) return false
    return areRedundant(state, this.#context.local, pending, (digest) =>
      flights.hasEnoughHolders(name, digest),
    )
  }

  /** The pending changes, if they are only layers and this node takes part in a flight. */
  #layersInFlight({ pending }: MirroredRegistry) {
    if (this.#context.options.flights?.hasRoles() !== true) return []
    const layers = [...pending.values()].filter((element) => typeof element === 'string')
    return layers.length === pending.size ? layers : []
  }

  /**
   * In a rollout, every node would announce every layer separately, although the stewards already know the layer's
   * holders. A node therefore announces layers only at multiples of an interval on its own clock. The clocks differ, so
   * the first announcements make the others redundant, as in Trickle (RFC 6206).
   */
  #postpone(mirrored: MirroredRegistry): void {
    if (this.#postponed.has(mirrored) || this.#context.isOver(mirrored)) return
    this.#postponed.add(mirrored)
    const { flights, clock } = this.#context.options
    const nowMs = clock.monotonicMs()
    const dueMs = (Math.floor(nowMs / flightGapMs) + 1) * flightGapMs
    this.#context.timers.after(dueMs - nowMs, () => {
      this.#postponed.delete(mirrored)
      const layers = dueMs % redundantGapMs === 0 ? [] : this.#layersInFlight(mirrored)
      if (layers.length > 0 && layers.every((digest) => flights?.hasEnoughHolders(mirrored.name, digest)))
        this.#postpone(mirrored)
      else this.#enqueue(mirrored, () => this.#announce(mirrored))
    })
  }

  /** Moves to an epoch above `above`, a checkpoint that peers still hold from an earlier run of this node. */
  raiseEpoch(mirrored: MirroredRegistry, above: Checkpoint): void {
    this.#enqueue(mirrored, async () => {
      const own = mirrored.state.origins.self
      // An earlier run's announcement can arrive before this run has a checkpoint of its own.
      if ((own.checkpoint?.epoch ?? this.#epoch) > above.epoch) return
      if (this.#epoch <= above.epoch) await this.#nextEpoch(above.epoch)
      if (this.#context.isOver(mirrored)) return
      this.#context.options.metrics.count('starling_catalog_epochs_raised_total')
      this.#context.logger.warn(
        { registry: mirrored.name, reported: above.epoch, epoch: this.#epoch },
        'peers hold a newer inventory from an earlier run of this node; starting a new epoch',
      )
      if (own.checkpoint !== undefined)
        this.#send(mirrored, this.#sign(mirrored, noChange, this.#epoch), undefined)
    })
  }

  #enqueue(mirrored: MirroredRegistry, work: () => Promise<void>): void {
    const failed = (error: unknown): void => {
      if (this.#context.isOver(mirrored)) return
      this.#context.warnings.warn('publish', 'failed to announce the local inventory; retrying', () => ({
        registry: mirrored.name,
        error: describeError(error),
      }))
      this.schedule(mirrored, retryMs)
    }
    void this.#turns.run(() => work().catch(failed))
  }

  async #nextEpoch(above: number): Promise<void> {
    const epoch = Math.max(this.#epoch, above) + 1
    await this.#epochs.save(epoch)
    this.#epoch = epoch
    this.#spent = false
  }

  async #announce(mirrored: MirroredRegistry): Promise<void> {
    const { local } = this.#context
    const { pending, state } = mirrored
    const own = state.origins.self
    if (this.#context.isOver(mirrored) || !local.heard) return
    if (own.checkpoint !== undefined && pending.size === 0) return
    if (own.checkpoint === undefined && this.#spent) await this.#nextEpoch(this.#epoch)
    const bounds = { messageBytes: deltaContentBytes, maxMessages: maxDeltasInRow }
    const { change, isLarge } = takeOwnChanges(state, local, pending, bounds)
    if (own.checkpoint !== undefined && changeSize(change) === 0) {
      if (pending.size > 0) this.#warnFull(mirrored)
      return
    }
    // A delta with sequence 1 applies to the empty set, so only a first announcement may start a new epoch here.
    const checkpoint = this.#sign(mirrored, change, own.checkpoint?.epoch ?? this.#epoch)
    this.#send(mirrored, checkpoint, isLarge ? undefined : change)
    if (pending.size > 0) this.schedule(mirrored)
  }

  #warnFull(mirrored: MirroredRegistry): void {
    this.#context.warnings.warn(
      'full',
      'the local inventory of a registry is full; additional blobs are not shared',
      () => ({ registry: mirrored.name, elements: maxInventoryElements, left: mirrored.pending.size }),
    )
  }

  /** Applies a change to the local inventory and signs the result with the epoch's next sequence number. */
  #sign({ name, state }: MirroredRegistry, change: ElementChange, epoch: number): Checkpoint {
    const own = state.origins.self
    const sequence = own.checkpoint?.epoch === epoch ? own.checkpoint.sequence + 1 : 1
    const { privateKey } = this.#context.options
    replace(state, own, { base: own.sets, change }, (setHash, count) =>
      signCheckpoint(name, { epoch, sequence, setHash, count }, privateKey),
    )
    return own.checkpoint!
  }

  #send(mirrored: MirroredRegistry, checkpoint: Checkpoint, change: ElementChange | undefined): void {
    const nowMs = this.#context.options.clock.monotonicMs()
    this.#sentMs.set(mirrored, nowMs)
    if (change?.addTags.length) this.#inSeries.add(mirrored)
    else this.#inSeries.delete(mirrored)
    const gapSeconds = this.#context.pace.gapMs(nowMs) / 1000
    this.#context.options.metrics.set('starling_catalog_announcement_gap_seconds', gapSeconds)
    this.#context.changed(mirrored)
    this.#broadcast(mirrored, change === undefined ? 'checkpoint' : 'delta', checkpoint, change)
    // A reminder for a bare checkpoint would be an identical message, which the bus deduplicates.
    if (change !== undefined) this.#remindOf(mirrored, checkpoint)
  }

  #remindOf(mirrored: MirroredRegistry, checkpoint: Checkpoint): void {
    this.#context.timers.after(this.#context.between(reminderMs.min, reminderMs.max), () => {
      if (this.#context.isOver(mirrored) || mirrored.state.origins.self.checkpoint !== checkpoint) return
      const { clock, metrics, flights } = this.#context.options
      // The reminder is postponed during a pull, whose next delta also shows peers that they have missed one.
      if (flights?.hasRoles() === true || this.#postponed.has(mirrored)) this.#remindOf(mirrored, checkpoint)
      else if (this.#context.pace.isBusy(clock.monotonicMs()))
        metrics.count('starling_catalog_reminders_left_out_total')
      else this.#broadcast(mirrored, 'reminder', checkpoint)
    })
  }

  #broadcast(
    mirrored: MirroredRegistry,
    kind: 'delta' | 'checkpoint' | 'reminder',
    checkpoint: Checkpoint,
    change?: ElementChange,
  ): void {
    const { bus, metrics, peerId } = this.#context.options
    const origin = publicKeyFromPeerId(peerId)
    const message = encodeDelta({ registry: mirrored.name, origin, checkpoint, change })
    metrics.count('starling_catalog_published_total', { kind })
    bus.publish(mirrored.name, message).catch((error) => {
      this.#context.warnings.warn(
        'broadcast',
        'failed to broadcast a catalog change; peers will receive it in the next synchronization',
        () => ({ registry: mirrored.name, error: describeError(error) }),
      )
    })
  }
}
