import type { X509Certificate } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { readCertificates } from '../../trust/certificate-chain.ts'

type Chain = [X509Certificate, ...X509Certificate[]]

/** The status is computed every few seconds, and parsing would be most of its cost. A node has four PEM texts. */
const parsed = new LRUCache<string, Chain>({ max: 8, memoMethod: (pem) => readCertificates(pem) as Chain })

/** Parses a PEM text of the loaded credentials, which always contain a certificate. */
export const chainOf = (pem: string): Chain => parsed.memo(pem)
