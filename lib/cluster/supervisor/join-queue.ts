import { TaskQueue } from '../../base/system/task-queue.ts'
import { JoinRefusedError } from '../trust/join-refusal.ts'

/**
 * Bounded queue that processes one join at a time. Hashing a secret takes 50 ms in libuv's thread pool, which file
 * reads also use, so joins must not occupy more than one thread.
 */
export class JoinQueue {
  readonly #max: number
  #waiting = 0
  readonly #queue = new TaskQueue()

  /** @param max maximum number of queued and running tasks */
  constructor(max: number) {
    this.#max = max
  }

  /** @throws JoinRefusedError `busy` if the queue is full, or any error from `act` */
  take<T>(act: () => Promise<T>): Promise<T> {
    if (this.#waiting >= this.#max) {
      return Promise.reject(
        new JoinRefusedError('busy', 'too many concurrent join requests', 'try again soon'),
      )
    }
    this.#waiting += 1
    return this.#queue.run(act).finally(() => {
      this.#waiting -= 1
    })
  }
}
