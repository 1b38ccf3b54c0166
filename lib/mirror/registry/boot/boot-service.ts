import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { createSecureContext } from 'node:tls'
import { isDeepStrictEqual } from 'node:util'
import { advice } from '../../../base/core/advice.ts'
import { bootEndpoints, bootFileNames } from '../../../base/core/boot-entry.ts'
import type { NodeConfig } from '../../../base/core/config.ts'
import { describeError, StarlingError } from '../../../base/core/errors.ts'
import type { Logger, Service } from '../../../base/core/ports.ts'
import { type Problem, problem } from '../../../base/core/problems.ts'
import { every } from '../../../base/system/ticker.ts'
import { isSelfSigned, readCertificates } from '../../../cluster/trust/certificate-chain.ts'
import { readTrustText } from '../../../cluster/trust/text.ts'
import { reservePorts } from '../threads/host.ts'
import type { BootEvent, BootListening } from '../threads/messages.ts'
import { cellCount } from '../transfer/shared-flow.ts'

const checkIntervalMs = 2000
/**
 * A new node uses its key only for a few seconds while it starts. The warning about a refused key lasts this long, so that an operator
 * can see it.
 */
const warningMs = 3_600_000

export interface BootServiceOptions {
  readonly boot: NonNullable<NodeConfig['boot']>
  readonly registry: () => NodeConfig['registry']
  /** Passes the listener's settings to the workers. Undefined closes it. */
  readonly apply: (listening: BootListening | undefined) => void
  readonly log: Logger
}

/**
 * Keeps the listener for new nodes in step with the files in `boot.dir`. It never fails: without usable files or a free port, the
 * listener stays closed, and new nodes use their registries.
 */
export class BootService implements Service {
  readonly #options: BootServiceOptions
  readonly #awayUntilMs = new Float64Array(new SharedArrayBuffer(cellCount * Float64Array.BYTES_PER_ELEMENT))
  readonly #refusals = new Map<BootEvent['kind'], { readonly address: string; readonly atMs: number }>()
  /** The files and the addresses that the workers have. */
  #applied: (BootFiles & Pick<BootListening, 'endpoints'>) | undefined
  #failure: string | undefined
  #checking: Promise<void> | undefined
  #stopChecks: (() => void) | undefined

  constructor(options: BootServiceOptions) {
    this.#options = options
  }

  start(): Promise<void> {
    this.#stopChecks = every(checkIntervalMs, () => void this.#checkOnce())
    return this.#checkOnce()
  }

  async stop(): Promise<void> {
    this.#stopChecks?.()
    await this.#checking
  }

  observe({ kind, detail }: BootEvent): void {
    if (kind === 'unbound') this.#failed(detail)
    else this.#refusals.set(kind, { address: detail, atMs: performance.now() })
  }

  problems(): Problem[] {
    const rejections = [...this.#refusals]
      .filter(([, { atMs }]) => performance.now() - atMs < warningMs)
      .map(([kind, { address }]) =>
        kind === 'revoked'
          ? `a new node at ${address} has presented a revoked or expired boot key within the last hour`
          : `a new node at ${address} has rejected this node's boot certificate within the last hour, so it has the key of another installation, or uses an address that ${advice.plugin('boot-config')} has not covered`,
      )
    return [
      ...(this.#failure === undefined ? [] : [problem('BOOT_ENTRY_UNAVAILABLE', this.#failure)]),
      ...rejections.map((cause) => problem('BOOT_KEY_REJECTED', cause)),
    ]
  }

  #checkOnce(): Promise<void> {
    this.#checking ??= this.#check()
      .catch((error: unknown) => this.#failed(describeError(error)))
      .finally(() => {
        this.#checking = undefined
      })
    return this.#checking
  }

  async #check(): Promise<void> {
    const { boot, registry, apply, log } = this.#options
    const files = await readBootFiles(boot.dir)
    if (files === undefined) {
      this.#failure = undefined
      return this.#close()
    }
    const endpoints = bootEndpoints({ boot, registry: registry() })
    if (isDeepStrictEqual(this.#applied, { ...files, endpoints })) return
    const credentials = credentialsOf(files, boot.dir)
    if (this.#applied === undefined) await reservePorts(endpoints, []).catch(withoutHint)
    this.#applied = { ...files, endpoints }
    this.#failure = undefined
    // The kubelet delivers a changed Secret up to two minutes late. A key or an address that failed before this change may be valid
    // with the new files, so the earlier warnings are dropped.
    this.#refusals.clear()
    apply({ endpoints, credentials, clientsPem: files.clientsPem, awayUntilMs: this.#awayUntilMs })
    log.info({ port: boot.port, keys: readCertificates(files.clientsPem).length }, 'new nodes are served')
  }

  /**
   * Closes the listener if the files have become unusable. It does not continue with the previous files, because the change may have
   * been meant to revoke a key.
   */
  #failed(cause: string): void {
    if (cause !== this.#failure) this.#options.log.warn({ problem: cause }, 'new nodes cannot be served')
    this.#failure = cause
    this.#close()
  }

  #close(): void {
    if (this.#applied !== undefined) this.#options.apply(undefined)
    this.#applied = undefined
  }
}

interface BootFiles {
  readonly certPem: string
  readonly keyPem: string
  readonly clientsPem: string
}

/** Undefined until `boot-config` has created the Secret. @throws StarlingError TRUST_FILE_INVALID, TRUST_FILE_UNSAFE */
async function readBootFiles(dir: string): Promise<BootFiles | undefined> {
  if (!Object.values(bootFileNames).some((name) => existsSync(join(dir, name)))) return undefined
  const read = (name: string, secret = false) =>
    readTrustText(join(dir, name), { what: 'this file of the boot entry', secret }).then(({ text }) => text)
  const clientsPem = await read(bootFileNames.clients).catch((error: unknown) => {
    // All keys are revoked. The listener stays open to report the nodes that still present one.
    if (error instanceof StarlingError && error.reason === 'empty') return ''
    return withoutHint(error)
  })
  const certPem = await read(bootFileNames.servingCert).catch(withoutHint)
  return { certPem, clientsPem, keyPem: await read(bootFileNames.servingKey, true).catch(withoutHint) }
}

/**
 * Rethrows an error without its hint. That hint would name the settings of the listener for members, which do not apply to the boot
 * entry.
 */
function withoutHint(error: unknown): never {
  if (!(error instanceof StarlingError)) throw error
  throw new Error([error.position?.file, error.message].filter(Boolean).join(': '))
}

/** @throws Error if a worker could not use the files */
function credentialsOf(
  { certPem, keyPem, clientsPem }: BootFiles,
  dir: string,
): BootListening['credentials'] {
  try {
    const ca = readCertificates(certPem).slice(1).find(isSelfSigned)
    if (ca === undefined) throw new Error(`${bootFileNames.servingCert} lacks the certificate of its CA`)
    readCertificates(clientsPem)
    createSecureContext({ cert: certPem, key: keyPem })
    return { clientCaPem: ca.toString(), serving: { certPem, keyPem }, ticketKeys: randomBytes(48) }
  } catch (error) {
    throw new Error(`the files in ${dir} are unusable: ${describeError(error)}`)
  }
}
