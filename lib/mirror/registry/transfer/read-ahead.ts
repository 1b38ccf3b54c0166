/** Consumes `source` eagerly and buffers its items. The caller stops it by aborting the source's own work. */
export function readAhead<T>(source: AsyncIterable<T>): AsyncIterable<T> {
  const ready: T[] = []
  let end: { readonly error?: unknown } | undefined
  let wake = (): void => {}
  const take = async (): Promise<void> => {
    for await (const item of source) {
      ready.push(item)
      wake()
    }
  }
  void take()
    .then(() => ({}))
    .catch((error: unknown) => ({ error }))
    .then((how) => {
      end = how
      wake()
    })
  const next = (): Promise<void> =>
    new Promise((resolve) => {
      wake = resolve
    })
  return {
    async *[Symbol.asyncIterator]() {
      for (;;) {
        const item = ready.shift()
        if (item !== undefined) yield item
        else if (end === undefined) await next()
        else if ('error' in end) throw end.error
        else return
      }
    },
  }
}
