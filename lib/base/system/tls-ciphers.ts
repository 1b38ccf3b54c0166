import { constants } from 'node:crypto'
import { DEFAULT_CIPHERS } from 'node:tls'
import { hasHardwareAes } from './cpu-features.ts'

/** AES-256 costs more CPU time for no practical gain. */
const aes = 'TLS_AES_128_GCM_SHA256'
/** About four times as fast as AES in software. OpenSSL skips it in FIPS mode. */
const chaCha = 'TLS_CHACHA20_POLY1305_SHA256'

/** An operator can exclude ChaCha20 with Node's `--tls-cipher-list`. */
const prefersChaCha = !hasHardwareAes && DEFAULT_CIPHERS.split(':').includes(chaCha)

/**
 * TLS options for both ends of a connection that carries blobs. They select ChaCha20 if either end lacks AES
 * instructions: the server's order decides, unless the client lists ChaCha20 first, as containerd also does on such a CPU.
 */
export const cipherOptions = {
  ciphers: [...(prefersChaCha ? [chaCha] : []), aes, DEFAULT_CIPHERS].join(':'),
  secureOptions: constants.SSL_OP_PRIORITIZE_CHACHA,
} as const
