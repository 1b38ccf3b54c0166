import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** The root directory of this repository. */
export const projectDir: string = dirname(import.meta.dirname)

interface PackageFile {
  readonly name: string
  readonly version: string
  readonly engines: { readonly node: string }
  readonly [key: string]: unknown
}

export function readPackageFile(): PackageFile {
  return JSON.parse(readFileSync(join(projectDir, 'package.json'), 'utf8')) as PackageFile
}
