import { posix } from 'node:path'
import type { ErrorReason } from '../core/error-reason.ts'

/** Returns the reason why an entry name is unsafe, or undefined if it is safe. */
export function badNameReason(name: string): { reason: ErrorReason; text: string } | undefined {
  if (name === '' || name.length > 4096)
    return { reason: 'invalid-name', text: 'its name is empty or too long' }
  if (name.includes('\0')) return { reason: 'invalid-name', text: 'its name contains a NUL character' }
  if (name.startsWith('/')) return { reason: 'absolute-path', text: 'its path is absolute' }
  return name.split('/').includes('..')
    ? { reason: 'escaping-path', text: 'its path escapes the archive' }
    : undefined
}

/** Removes `./` segments, repeated slashes and a trailing slash. */
export function entryName(name: string): string {
  return posix.normalize(name).replace(/\/$/, '')
}

/** Resolves the target of the symbolic link `name`. Returns undefined if the target is outside the archive. */
export function linkTarget(name: string, target: string): string | undefined {
  if (target === '' || target.startsWith('/') || target.includes('\0')) return undefined
  const path = posix.normalize(posix.join(posix.dirname(name), target))
  return path === '..' || path.startsWith('../') ? undefined : path
}
