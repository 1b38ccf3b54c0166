import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { connect, createServer, type Socket } from 'node:net'

const takeoverTimeoutMs = 5_000

/**
 * Makes this process the only dashboard in its pod, and waits until the previous one has stopped. An interrupted
 * `kubectl exec` can leave its command running, where it would occupy the port and count against the pod's memory limit.
 * @param path a Unix socket; connecting to it asks the current dashboard to stop
 * @param onReplaced called when a newer dashboard starts, which then waits until the result is disposed
 */
export async function takeDashboardSlot(path: string, onReplaced: () => void): Promise<Disposable> {
  const previous = connect(path).resume()
  // The connection fails if no dashboard is running.
  await once(previous, 'close', { signal: AbortSignal.timeout(takeoverTimeoutMs) }).catch(() =>
    previous.destroy(),
  )
  await rm(path, { force: true })
  const successors: Socket[] = []
  const server = createServer((successor) => {
    successors.push(successor.on('error', () => {}))
    onReplaced()
  })
  await once(server.listen(path), 'listening')
  return {
    [Symbol.dispose]() {
      server.close()
      for (const successor of successors) successor.destroy()
    },
  }
}
