import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import {
  access,
  chmod,
  constants,
  link,
  mkdir,
  readFile,
  readlink,
  rename,
  rm,
  writeFile,
} from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { advice } from '../core/advice.ts'
import { describeError, ignoreErrors, StarlingError, systemErrorCode } from '../core/errors.ts'
import { processState } from './process-state.ts'

/** A killed owner gets this long to end, because it holds its ports until then. */
const exitMs = 10_000
const exitPollMs = 20

/** Identifies the process that holds the lock. A PID alone is insufficient, because PIDs are reused. */
interface Owner {
  readonly pid: number
  readonly startTicks: string
  readonly bootId: string
  readonly pidNamespace: string
}

async function readOrEmpty(path: string): Promise<string> {
  return readFile(path, 'utf8').catch(() => '')
}

async function describeSelf(): Promise<Owner> {
  return {
    pid: process.pid,
    startTicks: processState(process.pid)?.startTicks ?? '',
    bootId: (await readOrEmpty('/proc/sys/kernel/random/boot_id')).trim(),
    pidNamespace: await readlink('/proc/self/ns/pid').catch(() => ''),
  }
}

function parseOwner(text: string): Owner | undefined {
  const value = ignoreErrors(() => JSON.parse(text) as Partial<Owner> | null)
  return typeof value?.pid === 'number' &&
    typeof value.startTicks === 'string' &&
    typeof value.bootId === 'string' &&
    typeof value.pidNamespace === 'string'
    ? (value as Owner)
    : undefined
}

/**
 * Whether the lock's owner is running. An owner in another PID namespace is invisible and counts as dead; exclusive
 * port binding then prevents a second instance.
 */
async function isAlive(owner: Owner, self: Owner): Promise<boolean> {
  if (owner.bootId !== self.bootId || owner.pidNamespace !== self.pidNamespace) return false
  for (const endMs = performance.now() + exitMs; ; await delay(exitPollMs)) {
    const state = processState(owner.pid)
    if (state?.startTicks !== owner.startTicks || state.phase === 'ended') return false
    if (state.phase === 'running' || performance.now() >= endMs) return true
  }
}

/**
 * Creates the directory with mode 0700 and checks that it is writable.
 * @throws StarlingError CONFIG_INVALID, DISK_FULL
 */
async function makeFolder(dir: string): Promise<void> {
  const probe = join(dir, `.probe-${randomUUID()}`)
  try {
    await mkdir(dir, { recursive: true, mode: 0o700 })
    await access(dir, constants.R_OK | constants.W_OK | constants.X_OK)
    await writeFile(probe, 'x')
    await rm(probe)
  } catch (error) {
    await rm(probe, { force: true }).catch(() => undefined)
    if (systemErrorCode(error) === 'ENOSPC') {
      throw new StarlingError('DISK_FULL', `no space left for the data directory ${dir}`, {
        hint: `free some space, or set ${advice.key('dataDir')} to another file system`,
        cause: error,
      })
    }
    throw new StarlingError(
      'CONFIG_INVALID',
      `the data directory ${dir} cannot be used: ${describeError(error)}`,
      {
        hint: `set ${advice.key('dataDir')} to a directory that this user can write to`,
        cause: error,
      },
    )
  }
}

export interface DataDirLock {
  release(): Promise<void>
}

/**
 * Creates and locks the data directory so that a second node cannot use it. A stale lock is taken over.
 * @param whenFull if given, is called instead of throwing when the directory exists but the disk is too full for the
 * lock
 * @throws StarlingError DATA_DIR_LOCKED, CONFIG_INVALID, DISK_FULL
 */
export async function lockDataDir(
  dir: string,
  whenFull?: (error: StarlingError) => void,
): Promise<DataDirLock> {
  const path = join(dir, 'lock')
  const self = await describeSelf()
  try {
    await makeFolder(dir)
  } catch (error) {
    const isFull = error instanceof StarlingError && error.code === 'DISK_FULL'
    if (!isFull || whenFull === undefined || !existsSync(dir)) throw error
    // Without a lock file, exclusive port binding still prevents a second instance.
    await throwIfLocked(dir, await readOrEmpty(path), self)
    whenFull(error)
    return { release: async () => {} }
  }
  const ownPath = `${path}.${self.pid}.${randomUUID()}`
  await writeFile(ownPath, `${JSON.stringify(self)}\n`, { mode: 0o600 })
  await chmod(ownPath, 0o600)
  try {
    for (let attempt = 0; attempt < 3; attempt += 1) {
      try {
        // link(2) fails if the target exists, so only one of two concurrent processes gets the lock.
        await link(ownPath, path)
        return { release: () => rm(path, { force: true }) }
      } catch (error) {
        if (systemErrorCode(error) !== 'EEXIST') throw error
      }
      const text = await readOrEmpty(path)
      await throwIfLocked(dir, text, self)
      await removeStaleLock(path, text)
    }
  } finally {
    await rm(ownPath, { force: true })
  }
  throw new StarlingError(
    'DATA_DIR_LOCKED',
    `several processes are competing for the data directory ${dir}`,
    {
      hint: 'run only one Starling process per data directory',
    },
  )
}

/** @throws StarlingError DATA_DIR_LOCKED if the process that wrote the lock is still running */
async function throwIfLocked(dir: string, text: string, self: Owner): Promise<void> {
  const owner = parseOwner(text)
  if (owner === undefined || !(await isAlive(owner, self))) return
  const message = `process ${owner.pid} already uses the data directory ${dir}`
  const hint = 'stop it first, or set a different dataDir for this node'
  throw new StarlingError('DATA_DIR_LOCKED', message, { hint })
}

/** Removes a stale lock, unless it was replaced since `seen` was read. */
async function removeStaleLock(path: string, seen: string): Promise<void> {
  const stalePath = `${path}.stale.${process.pid}`
  try {
    await rename(path, stalePath)
  } catch (error) {
    if (systemErrorCode(error) === 'ENOENT') return
    throw error
  }
  if ((await readOrEmpty(stalePath)) !== seen) await link(stalePath, path).catch(() => undefined)
  await rm(stalePath, { force: true })
}

/** The state files that only earlier releases write. Those releases also start without them. */
export const obsoleteFiles = ['private-repositories', 'refused-pulls'] as const

/** Call it with the directory's lock. A file that cannot be removed does no harm, so this never rejects. */
export async function removeObsoleteFiles(dataDir: string): Promise<void> {
  const names = obsoleteFiles.flatMap((name) => [name, `${name}.new`])
  await Promise.allSettled(names.map((name) => rm(join(dataDir, name), { force: true })))
}
