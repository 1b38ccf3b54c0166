import { accessSync, constants, existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'

/** Debian keeps some programs out of the path of ordinary users. */
const searchPath = [...(process.env.PATH ?? '').split(delimiter), '/usr/local/sbin', '/usr/sbin', '/sbin']

/** Where a program is installed, or undefined. An absolute path names any file, such as a library. */
export function findProgram(name: string): string | undefined {
  if (name.startsWith('/')) return existsSync(name) ? name : undefined
  for (const folder of searchPath) {
    if (folder === '') continue
    try {
      accessSync(join(folder, name), constants.X_OK)
      return join(folder, name)
    } catch {}
  }
  return undefined
}

export function isRoot(): boolean {
  return process.getuid?.() === 0
}

/**
 * For the `skip` option of a test: `false` if all requirements are met, otherwise the reason. A requirement is a
 * program name or `root`.
 */
export function skipWithout(...needs: readonly string[]): string | false {
  if (needs.includes('root') && !isRoot()) return 'needs root'
  const missing = needs.filter((need) => need !== 'root' && findProgram(need) === undefined)
  return missing.length === 0 ? false : `not installed: ${missing.join(', ')}`
}
