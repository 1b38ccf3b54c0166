import { elapse } from '../elapse.ts'
import type { ClusterNode } from './node-process.ts'

/** Periodically takes the CPU away from a process, like an overcommitted hypervisor. */
export interface Theft {
  /** Stops the interruptions. */
  end(): Promise<void>
}

/** Uses SIGSTOP and SIGCONT until `end` is called or this process exits. */
export function stealCores(
  node: Pick<ClusterNode, 'pause' | 'resume'>,
  { stolenMs, periodMs }: { stolenMs: number; periodMs: number },
): Theft {
  let over = false
  const run = async () => {
    while (!over) {
      node.pause()
      await elapse(stolenMs, 'stolen CPU time')
      node.resume()
      await elapse(periodMs - stolenMs, 'the remaining CPU time')
    }
  }
  const running = run()
  return {
    async end() {
      over = true
      await running
    },
  }
}
