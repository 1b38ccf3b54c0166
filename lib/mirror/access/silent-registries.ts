import { headStartMs, tagCheckMs } from '../../adapters/upstream/tag-check.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { TagCheck } from '../../base/core/tag-check.ts'
import { upTo, within } from '../../base/system/within.ts'
import type { HeldImage } from './verdict.ts'

/** After this time without a pull, the next one waits for the peers again. */
const confirmedMs = 600_000
const maxRegistries = 1_024

export interface SilentRegistriesOptions {
  /** Requests an image up to the registry's login. Never rejects. */
  readonly check: (image: HeldImage) => Promise<TagCheck>
  /** Whether every host fails for this node. Waits for slow ones, and never rejects. */
  readonly fails: (image: HeldImage) => Promise<boolean>
  /** Whether the registry has just demanded credentials for the image, during the same pod's earlier attempt. */
  readonly hasJustRefused: (image: HeldImage) => boolean
  /** See `PullAttempts.hasLaterSecret`. The attempt with that secret then finds any outage, so this one sends no request. */
  readonly hasLaterSecret: (image: HeldImage) => Promise<boolean>
  readonly hasSilentEndpoint: (registry: string) => boolean
  /** Whether the registry is down for this node and its peers. Never rejects. */
  readonly confirmOutage: (image: HeldImage) => Promise<boolean>
  /** Whether containerd has received the page that a check has found. */
  readonly hasPage: (registry: string, check: TagCheck) => boolean
  readonly clock: Clock
}

/** Does not wait for the others if the first outcome is false. */
const allHold = async (outcomes: readonly Promise<boolean>[]) =>
  (await Promise.race(outcomes)) && (await Promise.all(outcomes)).every(Boolean)

/** Finds the outages from which containerd returns to the mirror late or never: silence, and a page in place of the manifest. */
export class SilentRegistries {
  readonly #options: SilentRegistriesOptions
  /** When peers have last confirmed a registry's silence. */
  readonly #confirmedAtMs = createLru<string, number>(maxRegistries)

  constructor(options: SilentRegistriesOptions) {
    this.#options = options
  }

  /** Waits for one response of a working registry, and otherwise until it is silent. Never rejects. */
  async find(image: HeldImage): Promise<'silent' | 'page' | undefined> {
    const { check, hasPage, hasSilentEndpoint, hasLaterSecret } = this.#options
    if (await hasLaterSecret(image)) return undefined
    const wasSilent = hasSilentEndpoint(image.registry)
    // A confirmation ends with its outage.
    if (!wasSilent) this.#confirmedAtMs.delete(image.registry)
    const checking = check(image)
    const isSilent = checking.then((result) => 'isSilent' in result)
    const mayBeSilent = await within(wasSilent ? headStartMs / 4 : headStartMs, isSilent).catch(() => true)
    const outcomes = mayBeSilent ? [isSilent, this.#isConfirmed(image)] : [isSilent]
    if (await allHold(outcomes)) return 'silent'
    this.#confirmedAtMs.delete(image.registry)
    // If the registry sends a web page in place of the manifest, the peers that confirm an outage report it as working. Their response
    // can arrive before this node's own check has found the page, so the node still waits for that check, unless the registry was
    // silent.
    const ending = wasSilent ? Promise.race([checking, undefined]) : within(tagCheckMs, checking)
    const result = await ending.catch(() => undefined)
    // If an earlier host has demanded a login, containerd may have reached the page only because that host refused the pod's secret.
    // The page then proves no outage.
    return result !== undefined && hasPage(image.registry, result) && !result.hasLogin ? 'page' : undefined
  }

  /**
   * Whether an outage explains containerd's failure. The witnesses alone would mistake a slow registry's refusal for one. Never rejects.
   * @param isPull only a pull waits for a slow registry
   */
  async isDown(image: HeldImage, isPull: boolean): Promise<boolean> {
    const { fails, confirmOutage, hasJustRefused, hasLaterSecret } = this.#options
    if (isPull && (await hasLaterSecret(image))) return false
    // The node's credentials may follow, and would wait for a slow registry again. So its refusal stands unless it fails promptly now.
    if (isPull && hasJustRefused(image))
      return (await upTo(headStartMs, fails(image))) === true && confirmOutage(image)
    const own = isPull ? fails(image) : within(tagCheckMs, fails(image)).catch(() => false)
    return allHold([own, confirmOutage(image)])
  }

  /** Peers take seconds to confirm silence, so a pull relies on their last response and renews it for the next one. */
  async #isConfirmed(image: HeldImage): Promise<boolean> {
    const { confirmOutage, clock } = this.#options
    const lastMs = this.#confirmedAtMs.get(image.registry) ?? Number.NEGATIVE_INFINITY
    const confirming = confirmOutage(image).then((isDown) => {
      this.#confirmedAtMs.set(image.registry, isDown ? clock.monotonicMs() : undefined)
      return isDown
    })
    return clock.monotonicMs() - lastMs < confirmedMs || confirming
  }
}
