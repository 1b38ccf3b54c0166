import type { TransferConfig } from '../../../../base/core/config.ts'
import { isContainerd21OrLater } from '../../../../base/core/user-agent.ts'

/** A holder that was silent for longer may be gone, and a client waits long for a host that does not answer. */
const maxSilenceMs = 2000
/** With `auto`, smaller blobs are proxied, because a new connection costs more than it saves. */
const minAutoSizeBytes = 16 * 2 ** 20

/** A request for a blob that other nodes hold. */
export interface RedirectQuestion {
  readonly mode: TransferConfig['mode']
  readonly userAgent: string | undefined
  /** Range requests, which are resumes or parallel fetches, are never redirected. */
  readonly ranged: boolean
  /** Known if a manifest has named the blob. */
  readonly sizeBytes: number | undefined
  /** In the order in which they should be asked. */
  readonly holders: readonly RedirectTarget[]
}

export interface RedirectTarget {
  /** Milliseconds since the holder was last heard from. Undefined if that was not recent. */
  readonly lastSeenAgoMs: number | undefined
  /** The address for which its certificate is known to be valid; undefined where none is. */
  readonly address: string | undefined
}

/** Index of the holder and its address, or why the bytes go through this node. */
export type RedirectChoice =
  | { readonly holder: number; readonly address: string }
  | { readonly proxied: 'mode' | 'ranged' | 'client' | 'size' | 'holders' }

/**
 * May containerd be sent to a holder? Only a client that gives up on a silent host soon and comes back here with a
 * `Range` when the body breaks: containerd from 2.1 on honours `dial_timeout`.
 */
export function chooseRedirect(question: RedirectQuestion): RedirectChoice {
  const { mode, ranged, sizeBytes, holders } = question
  if (mode === 'proxy') return { proxied: 'mode' }
  if (ranged) return { proxied: 'ranged' }
  if (!isContainerd21OrLater(question.userAgent)) return { proxied: 'client' }
  if (mode === 'auto' && (sizeBytes ?? 0) < minAutoSizeBytes) return { proxied: 'size' }
  for (const [holder, { lastSeenAgoMs, address }] of holders.entries()) {
    if (address !== undefined && lastSeenAgoMs !== undefined && lastSeenAgoMs <= maxSilenceMs) {
      return { holder, address }
    }
  }
  return { proxied: 'holders' }
}
