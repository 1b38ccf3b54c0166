// With `trust.kubelet`, a node copies the kubelet's certificates into its own trust directory. The copy changes
// atomically and only after validation, whereas the kubelet's files can be missing or half-written during a renewal.

import { setTimeout as delay } from 'node:timers/promises'
import type { KubeletFiles } from '../../base/core/config.ts'
import { describeError } from '../../base/core/errors.ts'
import { KubeletCertificateMissingError, readKubeletFiles } from '../trust/kubelet-files.ts'
import { IssuedFolder } from './issued-folder.ts'
import { keepRenewing, type OwnCertificates, type OwnCertificatesOptions } from './own-certificates.ts'

const retryMs = 1_000
/** On a new node, pods start before the serving certificate is approved. The chart's startup probe allows 120 s. */
const issuingTimeoutMs = 90_000

type Options = Omit<OwnCertificatesOptions, 'rng'> & { readonly signal: AbortSignal }

/**
 * Creates this node's trust directory from the kubelet's certificates and keeps it current.
 * @throws StarlingError TRUST_FILE_INVALID, TRUST_FILE_UNSAFE, CERTIFICATE_EXPIRED, CERTIFICATE_MISMATCH
 */
export async function keepKubeletCertificates(
  files: KubeletFiles,
  options: Options,
): Promise<OwnCertificates> {
  const { config, clock } = options
  const folder = new IssuedFolder(options)
  const copy = async () => {
    const texts = await readKubeletFiles(files, config.node.name, clock.wallMs())
    return folder.set({ ...texts, identity: await folder.identity(), revocations: '' })
  }
  await retryUntilIssued(copy, options)
  return keepRenewing('trust.kubelet', copy, folder, options)
}

/** Retries `copy` until the kubelet's certificates are issued, for at most `issuingTimeoutMs`. */
async function retryUntilIssued(
  copy: () => Promise<boolean>,
  { clock, log, signal }: Options,
): Promise<boolean> {
  const deadlineMs = clock.monotonicMs() + issuingTimeoutMs
  for (let attempt = 0; ; attempt += 1) {
    try {
      return await copy()
    } catch (error) {
      // The files appear one by one, so any error is retried once the wait has begun.
      const isPending = attempt > 0 || error instanceof KubeletCertificateMissingError
      if (!isPending || clock.monotonicMs() > deadlineMs) throw error
      if (attempt === 0) log.warn({ error: describeError(error) }, "waiting for the kubelet's certificate")
    }
    await delay(retryMs, undefined, { signal })
  }
}
