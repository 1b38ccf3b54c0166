import type { X509Certificate } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { readCertificates } from '../../cluster/trust/certificate-chain.ts'

type Chain = [X509Certificate, ...X509Certificate[]]

/**
 * Caches the node's four PEM texts, because parsing would be most of the cost of the status, which is computed every few
 * seconds.
 */
const parsed = new LRUCache<string, Chain>({ max: 8, memoMethod: (pem) => readCertificates(pem) as Chain })

/** Parses a PEM text of the loaded credentials, which always contain a certificate. */
export const chainOf = (pem: string): Chain => parsed.memo(pem)
