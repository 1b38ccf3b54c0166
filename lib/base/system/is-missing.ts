import { access } from 'node:fs/promises'
import { systemErrorCode } from '../core/errors.ts'

/** Whether nothing exists at `path`. Any other error, such as a denied permission, counts as present. */
export async function isMissing(path: string, probe: (path: string) => Promise<unknown> = access) {
  return (await probe(path).then(() => undefined, systemErrorCode)) === 'ENOENT'
}
