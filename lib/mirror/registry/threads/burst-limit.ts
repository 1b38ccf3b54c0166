/**
 * Passes on at most `max` items in one turn of the event loop. Node.js empties a thread's message queue before it runs
 * timers, so a worker in an endless loop could otherwise fill the memory, and keep the main thread from its watchdog.
 * @param onDropped receives the number of dropped items after that turn
 */
export function limitBursts<T>(
  max: number,
  send: (item: T) => void,
  onDropped: (count: number) => void,
): (item: T) => void {
  let count = 0
  const endTurn = (): void => {
    const dropped = count - max
    count = 0
    if (dropped > 0) onDropped(dropped)
  }
  return (item) => {
    if (++count === 1) setImmediate(endTurn)
    if (count <= max) send(item)
  }
}
