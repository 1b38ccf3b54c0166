const attemptIntervalMs = 500

/** One request. It calls `onConnect` once its TCP connection is open, and before it sends anything. It must limit its own time. */
export type ConnectingRequest<T> = (onConnect: () => void, superseded: AbortSignal) => Promise<T>

/**
 * Starts a further attempt twice a second until one connects or fails, and returns that one's result. The kernel translates a
 * Service's address only for a connection's first packet, so an attempt that began before kube-proxy wrote its rules never succeeds.
 * The other attempts are aborted before they have sent anything, so a request need not be idempotent.
 */
export function firstToConnect<T>(attempt: ConnectingRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const controllers = new Set<AbortController>()
    const timer = setInterval(start, attemptIntervalMs)
    function start(): void {
      const own = new AbortController()
      controllers.add(own)
      function choose(): boolean {
        if (own.signal.aborted) return false
        clearInterval(timer)
        for (const other of controllers) if (other !== own) other.abort()
        return true
      }
      attempt(choose, own.signal).then(
        (result) => choose() && resolve(result),
        (error: unknown) => choose() && reject(error),
      )
    }
    start()
  })
}
