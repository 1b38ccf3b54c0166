// Orders the repairs of a cluster, so that each layer is downloaded once.

import type { Digest } from '../../../../base/core/digest.ts'
import {
  bytesOf,
  type LayerSurvey,
  type MissingLayer,
  type RepairFailure,
} from '../../../../base/core/repair.ts'
import { credentialsOf, type ImageUser, type PodImage } from './pod-images.ts'

/** Each of these nodes has one temporary pod at a time, because a kubelet's other pulls may wait behind it. */
const maxNodes = 4
const maxAttempts = 3

/** An image of which no node has all layers, as the node of its first user sees it. */
export type IncompleteImage = PodImage & Extract<LayerSurvey, { state: 'incomplete' }>

export interface RepairAttempt {
  readonly image: IncompleteImage
  readonly user: ImageUser
}

export interface FailedAttempt extends RepairAttempt {
  readonly failure: RepairFailure
}

interface Task {
  readonly image: IncompleteImage
  users: readonly ImageUser[]
  readonly failures: FailedAttempt[]
}

/** The bytes that each image takes from its registry, if they are repaired in this order. */
export function registryBytes(images: readonly IncompleteImage[]): number[] {
  const seen = new Set<Digest>()
  return images.map(({ layers }) =>
    bytesOf(
      layers.filter(({ digest, source }) => source === 'registry' && !seen.has(digest) && seen.add(digest)),
    ),
  )
}

/** Whether another user could succeed after this failure. */
function mayHelp(other: ImageUser, { user, failure: { code } }: FailedAttempt): boolean {
  if (code === 'REGISTRY_DOWN') return false
  if (code === 'POD_REFUSED' || code === 'REGISTRY_REFUSED')
    return credentialsOf(other) !== credentialsOf(user)
  return other.node !== user.node
}

export class RepairQueue {
  readonly #waiting: Task[]
  readonly #running = new Map<RepairAttempt, Task>()
  readonly #failed: Task[] = []
  readonly #restored = new Set<Digest>()

  constructor(images: readonly IncompleteImage[]) {
    this.#waiting = images.map((image) => ({ image, users: image.users, failures: [] }))
  }

  /** The first failure of each image that has no attempt left. */
  get failures(): FailedAttempt[] {
    return this.#failed.flatMap(({ failures }) => failures[0] ?? [])
  }

  /** The image's layers that earlier attempts have restored. */
  restoredOf({ layers }: IncompleteImage): Digest[] {
    return layers.flatMap(({ digest }) => (this.#restored.has(digest) ? digest : []))
  }

  #awaitedOf({ layers }: IncompleteImage): MissingLayer[] {
    return layers.filter(({ digest, source }) => source === 'registry' && !this.#restored.has(digest))
  }

  /** Returns an attempt that can start now. */
  take(): RepairAttempt | undefined {
    const running = [...this.#running.keys()]
    if (running.length >= maxNodes) return undefined
    const claimed = new Set(
      running.flatMap(({ image }) => this.#awaitedOf(image)).map(({ digest }) => digest),
    )
    for (const [index, task] of this.#waiting.entries()) {
      const [user] = task.users
      if (user === undefined || running.some((other) => other.user.node === user.node)) continue
      if (task.image.layers.some(({ digest }) => claimed.has(digest))) continue
      const attempt = { image: task.image, user }
      this.#waiting.splice(index, 1)
      this.#running.set(attempt, task)
      return attempt
    }
    return undefined
  }

  finish(
    attempt: RepairAttempt,
    restored: readonly MissingLayer[],
    failure: RepairFailure | undefined,
  ): void {
    const task = this.#running.get(attempt)
    if (task === undefined) return
    this.#running.delete(attempt)
    const blocked = this.#failed.filter(({ image }) => this.#awaitedOf(image).length > 0)
    for (const { digest } of restored) this.#restored.add(digest)
    // Another image has brought all that these lacked, so they need no pod of their own.
    for (const unblocked of blocked.filter(({ image }) => this.#awaitedOf(image).length === 0)) {
      this.#failed.splice(this.#failed.indexOf(unblocked), 1)
      this.#waiting.push({ ...unblocked, users: unblocked.image.users.slice(0, 1) })
    }
    if (failure === undefined) return
    const failed = { ...attempt, failure }
    task.failures.push(failed)
    task.users =
      task.failures.length < maxAttempts ? task.users.filter((other) => mayHelp(other, failed)) : []
    if (task.users.length > 0) this.#waiting.push(task)
    else this.#failed.push(task)
  }
}
