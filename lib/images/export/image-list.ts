// The sources of many references for one export.

import { createReadStream } from 'node:fs'
import { readAtMost } from '../../base/core/bounded.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { ImageView } from '../../base/core/ops-view.ts'
import { parseReference, type Reference, tryParseReference } from '../../base/core/reference.ts'
import { decodeText } from '../../base/system/decode-text.ts'

const maxSizeBytes = 32 * 2 ** 20

/** @param path `-` is `input`, by default standard input @throws StarlingError USAGE */
export async function readListFile(
  path: string,
  input?: AsyncIterable<Uint8Array>,
): Promise<{ readonly file: string; readonly text: string }> {
  const file = path === '-' ? 'standard input' : path
  const fail = (reason: string, cause?: unknown) =>
    new StarlingError('USAGE', `the file cannot be read: ${reason}`, { position: { file }, cause })
  const content = await readAtMost(
    path === '-' ? (input ?? process.stdin) : createReadStream(path),
    maxSizeBytes,
  ).catch((cause: unknown) => Promise.reject(fail(describeError(cause), cause)))
  if (content === undefined) throw fail(`it exceeds the limit of ${maxSizeBytes / 2 ** 20} MiB`)
  return { file, text: decodeText(content, file, 'USAGE', maxSizeBytes) }
}

/**
 * Parses references that are separated by white space, as in the image lists of K3s and RKE2. `#` starts a comment.
 * @returns undefined if the text is YAML or JSON
 * @throws StarlingError USAGE with the line of an invalid reference
 */
export function parseImageList(text: string, file: string): Reference[] | undefined {
  const lines = text.split(/\r\n?|\n/).map((line) => line.split('#', 1)[0]?.trim() ?? '')
  if (/^(?:---|\{|\[\s*(?:\{|$))|^[^/]*:(?:\s|$)/.test(lines.find((line) => line !== '') ?? ''))
    return undefined
  return lines.flatMap((line, index) =>
    (line.match(/\S+/g) ?? []).map((word) => {
      const reference = tryParseReference(word)
      if (reference !== undefined) return reference
      throw new StarlingError('USAGE', `invalid image name ${JSON.stringify(word.slice(0, 300))}`, {
        position: { file, line: index + 1 },
      })
    }),
  )
}

/**
 * Names each build in use by its tag and its digest, because a pod may use either. The first build of a tag is the one that a pull
 * would get without the registry, or else the one that was used last.
 */
export function referencesInUse(images: readonly ImageView[]): Reference[] {
  const isOutdated = ({ withoutRegistry }: ImageView) => Number(withoutRegistry?.reason === 'tag-disputed')
  const lastUse = ({ kept }: ImageView) => kept?.lastUsedAt ?? ''
  return images
    .filter(({ inUse }) => inUse)
    .sort(
      (a, b) =>
        a.reference.localeCompare(b.reference) ||
        isOutdated(a) - isOutdated(b) ||
        lastUse(b).localeCompare(lastUse(a)),
    )
    .map(({ registry, repository, tag, digest }) =>
      parseReference(`${registry}/${repository}${tag && `:${tag}`}@${digest}`),
    )
}
