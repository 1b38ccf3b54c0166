import { lstat, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { issuedTrustFolder } from '../../base/config/trust-files.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { CredentialSet } from '../../base/core/credentials.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { Clock } from '../../base/core/ports.ts'
import { makeIdentityPem } from '../trust/identity.ts'
import {
  belongsToAnotherNode,
  checkTrustFolder,
  readTrustFolder,
  storedIdentity,
  type TrustFolder,
  writeTrustFolder,
} from './trust-folder.ts'

/**
 * The trust files that a node can generate again at any time. The copy in memory is authoritative, so the node can start
 * on a full disk, and can restore a damaged or deleted directory without changing its identity.
 */
export class IssuedFolder {
  readonly #config: NodeConfig
  readonly #clock: Clock
  #texts: TrustFolder | undefined
  #problem: string | undefined

  constructor({ config, clock }: { readonly config: NodeConfig; readonly clock: Clock }) {
    this.#config = config
    this.#clock = clock
  }

  /** The files in use, or those of an earlier run if they are valid for this node. */
  async current(): Promise<TrustFolder | undefined> {
    if (this.#texts !== undefined) return this.#texts
    const found = await this.#read()
    if (found === undefined || belongsToAnotherNode(found, this.#config.node.name)) return undefined
    try {
      checkTrustFolder({ ...found, revocations: '' }, this.#config, this.#clock.wallMs())
      return found
    } catch (error) {
      return ignoreUnusable(error)
    }
  }

  /** The identity key (PEM) in use, or that of an earlier run, or a new one. */
  async identity(): Promise<string> {
    const { dataDir, node } = this.#config
    return (
      this.#texts?.identity ??
      (await storedIdentity(dataDir, issuedTrustFolder, node.name).catch(ignoreUnusable)) ??
      makeIdentityPem()
    )
  }

  /**
   * Makes `next` the current files, and writes them if the disk's copy differs. A failed write is reported by `problem`.
   * @returns whether the node must reload its credentials
   */
  async set(next: TrustFolder): Promise<boolean> {
    const isNew = !isDeepStrictEqual(next, this.#texts)
    const isSaved = isDeepStrictEqual(next, await this.#read())
    this.#texts = next
    try {
      if (!isSaved) await this.#write(next)
      this.#problem = undefined
      return !isSaved
    } catch (error) {
      this.#problem = `cannot save this node's certificates, which containerd needs to use the mirror: ${describeError(error)}`
      return isNew
    }
  }

  problem(): string | undefined {
    return this.#problem
  }

  /**
   * The credentials, if they exist only in memory.
   * @throws StarlingError CERTIFICATE_EXPIRED
   */
  unsaved(): CredentialSet | undefined {
    if (this.#problem === undefined || this.#texts === undefined) return undefined
    return checkTrustFolder(this.#texts, this.#config, this.#clock.wallMs())
  }

  async #write(texts: TrustFolder): Promise<void> {
    const { dataDir } = this.#config
    const link = join(dataDir, issuedTrustFolder)
    // A copy or restore of the data directory may have turned the symbolic link into a directory.
    if ((await lstat(link).catch(() => undefined))?.isDirectory()) await rm(link, { recursive: true })
    await writeTrustFolder(dataDir, texts, issuedTrustFolder)
  }

  #read(): Promise<TrustFolder | undefined> {
    return readTrustFolder(this.#config.dataDir, issuedTrustFolder).catch(ignoreUnusable)
  }
}

/** Treats an invalid or unsafe file as missing, so that it is generated again. Other errors are rethrown. */
function ignoreUnusable(error: unknown): undefined {
  if (error instanceof StarlingError) return undefined
  throw error
}
