import { readFile } from 'node:fs/promises'
import { parse } from 'smol-toml'
import { type CriSettings, table } from './cri-settings.ts'

const sociFile = '/etc/soci-snapshotter-grpc/config.toml'

/**
 * Whether CRI uses SOCI in its parallel mode, as EKS does with `FastImagePull`. SOCI then mounts nothing lazily, and downloads every layer
 * from its own list of hosts. False if its file is unreadable.
 * @param locate maps a path on the host to a path in this process
 */
export async function pullsInParallel(
  { lazySnapshotter }: Pick<CriSettings, 'lazySnapshotter'>,
  locate: (path: string) => string,
): Promise<boolean> {
  if (!lazySnapshotter?.startsWith('soci')) return false
  const settings = await readFile(locate(sociFile), 'utf8')
    .then(parse)
    .catch(() => undefined)
  return table(table(settings?.pull_modes).parallel_pull_unpack).enable === true
}
