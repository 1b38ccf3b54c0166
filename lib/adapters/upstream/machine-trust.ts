import { createSecureContext, getCACertificates, type SecureContext } from 'node:tls'
import { systemCertificates } from '../../base/system/host-ca-files.ts'

/** A registry that stays untrusted must not cost a read of hundreds of files for each request. */
const minAgeMs = 2_000

interface Trust {
  readonly pems: string
  readonly context: SecureContext
  readonly readAtMs: number
}

/** The CAs of Node.js and of the operating system. As in Go, any of them ends a chain, even an intermediate CA or a leaf. */
export class MachineTrust {
  /** Read on demand, because most registries need none of it. */
  #trust: Promise<Trust> | undefined

  /** Calls `connect`, and calls it again if it rejects a certificate and the system's CAs have changed since they were read. */
  async use<T>(
    connect: (context: SecureContext) => Promise<T>,
    isUntrusted: (error: unknown) => boolean,
  ): Promise<T> {
    this.#trust ??= readTrust()
    const reading = this.#trust
    const known = await reading
    try {
      return await connect(known.context)
    } catch (error) {
      if (!isUntrusted(error) || performance.now() - known.readAtMs < minAgeMs) throw error
      if (this.#trust === reading) this.#trust = readTrust(known)
      const { context } = await this.#trust
      if (context === known.context) throw error
      return connect(context)
    }
  }
}

async function readTrust(known?: Trust): Promise<Trust> {
  const system = await systemCertificates(process.env)
  const pems = system.join()
  const context =
    pems === known?.pems
      ? known.context
      : createSecureContext({
          ca: [...getCACertificates('default'), ...system],
          allowPartialTrustChain: true,
        })
  return { pems, context, readAtMs: performance.now() }
}
