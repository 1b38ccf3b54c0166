import { fullName } from '../../base/archive/documents.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { type Platform, parsePlatform } from '../../base/core/platform.ts'
import { canonicalName } from '../../base/core/reference.ts'

/** Returns the cluster's name, which selects an image in every spelling. @throws StarlingError USAGE */
export const readImageName = (name: string): string => canonicalName(readStoredName(name))

/** Returns the fully qualified name for a new image. @throws StarlingError USAGE */
export function readStoredName(name: string): string {
  const full = fullName(name)
  if (full !== undefined) return full
  const hint = 'for example registry.example.com/app:1'
  throw new StarlingError('USAGE', `invalid image name ${JSON.stringify(name)}`, { hint })
}

/** @throws StarlingError USAGE */
export function readPlatformOption(text: string): Platform | 'all' {
  const platform = parsePlatform(text)
  if (platform !== undefined) return platform
  const hint = 'for example --platform linux/amd64, or all'
  throw new StarlingError('USAGE', `invalid platform ${JSON.stringify(text)}`, { hint })
}

export const namesRepository = (text: string): boolean => !/[:@][^/]*$/.test(text)

/** Reads an argument of `--all-builds`, where a missing tag does not mean `latest`. @throws StarlingError USAGE */
export function readBuildsArgument(text: string): { image: string; isRepository: boolean } {
  if (text.includes('@'))
    throw new StarlingError('USAGE', `--all-builds requires a tag or a repository, but got ${text}`, {
      hint: 'omit the digest',
    })
  return { image: readImageName(text), isRepository: namesRepository(text) }
}

/** The name under which `--all-builds` has searched for `image`: its repository if that was the argument. */
export function searchedName(image: string, args: readonly string[]): string {
  const isRepository = args.some((text) => namesRepository(text) && readImageName(text) === image)
  return isRepository ? image.replace(/:latest$/, '') : image
}
