import { isDeepStrictEqual } from 'node:util'
import type { ImageUseOptions, ImageUseWatch } from '../../adapters/stores/containerd/image-use.ts'
import type { NodeConfig } from '../../base/core/config.ts'

type UseListener = Pick<ImageUseOptions, 'intervalMs' | 'onReport' | 'onFailure'>
export type UseSubscription = Pick<ImageUseWatch, 'listIn' | 'close'>

/** Shares one `ImageUseWatch` between a node's features. It runs, and its code is loaded, only while it has a listener. */
export function createImageUses(config: () => NodeConfig, ports: Pick<ImageUseOptions, 'clock' | 'log'>) {
  const listeners = new Set<UseListener>()
  const each = <T>(call: (listener: UseListener) => T) => [...listeners].map(call)
  let watched: NodeConfig['store'] | undefined
  let watch: Promise<ImageUseWatch> | undefined
  const listIn = (delayMs: number) => void watch?.then((one) => one.listIn(delayMs))

  async function open(store: Pick<ImageUseOptions, 'socket' | 'namespaces'>): Promise<ImageUseWatch> {
    const { ImageUseWatch } = await import('../../adapters/stores/containerd/image-use.ts')
    return new ImageUseWatch({
      ...ports,
      ...store,
      intervalMs: () => Math.min(...each((one) => one.intervalMs())),
      onReport: async (report) => !(await Promise.all(each((one) => one.onReport(report)))).includes(false),
      onFailure: () => each((one) => one.onFailure?.()),
    })
  }

  function update(): void {
    const store = listeners.size > 0 ? config().store : undefined
    if (isDeepStrictEqual(store, watched)) return
    void watch?.then((one) => one.close())
    watched = store
    watch = store?.type === 'containerd' ? open(store) : undefined
  }

  return {
    /** The first report follows immediately. A listener must subscribe again if the store's settings change. */
    subscribe(listener: UseListener): UseSubscription {
      listeners.add(listener)
      update()
      listIn(0)
      return { listIn, close: () => listeners.delete(listener) && update() }
    },
  }
}

export type ImageUses = ReturnType<typeof createImageUses>
