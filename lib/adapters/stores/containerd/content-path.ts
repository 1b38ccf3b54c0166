import type { Digest } from '../../../base/core/digest.ts'
import { describeError } from '../../../base/core/errors.ts'
import type { Logger } from '../../../base/core/ports.ts'
import { defaultContentPath, fileSize, folderProblem, isNotCreatedYet } from '../content-folder.ts'
import type { ContainerdClient } from './client.ts'

const sampleSize = 16

export interface ContentPlace {
  /** Undefined if blobs must be read over gRPC. */
  readonly path: string | undefined
  /** The reason for falling back to gRPC. */
  readonly problem: string | undefined
}

/**
 * Selects and validates the content directory. The configured path takes precedence over the one that containerd
 * reports, followed by the default.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function resolveContentPath(
  client: ContainerdClient,
  configured: string | undefined,
  namespaces: readonly string[],
  log: Logger,
): Promise<ContentPlace> {
  const exported = await client.contentPath()
  const contentPath = configured ?? exported ?? defaultContentPath
  const isPending = contentPath === exported && (await isNotCreatedYet(contentPath))
  const problem = isPending ? undefined : await folderProblem(contentPath)
  if (problem !== undefined) {
    log.info({ contentPath, problem }, 'cannot read the content directory; falling back to slower gRPC reads')
    return { path: undefined, problem }
  }
  if ((isPending || contentPath !== exported) && !(await holdsContentOf(client, contentPath, namespaces))) {
    log.warn(
      { contentPath, exported },
      'the content directory belongs to another containerd; falling back to slower gRPC reads',
    )
    return { path: undefined, problem: `${contentPath} is not this containerd's content directory` }
  }
  return { path: contentPath, problem: undefined }
}

/** Samples containerd's blobs to check that the directory belongs to it. An empty store passes. */
async function holdsContentOf(
  client: ContainerdClient,
  contentPath: string,
  namespaces: readonly string[],
): Promise<boolean> {
  const sample: Digest[] = []
  for (const namespace of namespaces) {
    for await (const { digest } of client.contents(namespace)) {
      if (sample.push(digest) >= sampleSize) break
    }
    if (sample.length >= sampleSize) break
  }
  for (const digest of sample) {
    if ((await fileSize(contentPath, digest)) !== undefined) return true
  }
  return sample.length === 0
}

/**
 * Logs configured namespaces that do not exist. This is often a typo, but not an error, because they may be created
 * later.
 */
export async function reportNamespaces(
  client: ContainerdClient,
  namespaces: readonly string[],
  log: Logger,
): Promise<void> {
  try {
    const existing = await client.namespaces()
    const absent = namespaces.filter((namespace) => !existing.includes(namespace))
    if (absent.length > 0) {
      log.info(
        { absent, existing: existing.slice(0, 20) },
        'configured namespaces do not exist in containerd yet',
      )
    }
  } catch (error) {
    log.warn({ problem: describeError(error) }, 'cannot list containerd namespaces')
  }
}
