import { existsSync } from 'node:fs'
import { lstat, readdir, readFile, readlink, rmdir, writeFile } from 'node:fs/promises'
import { basename, join, relative } from 'node:path'
import { readExistingFiles } from '../../../adapters/containerd-config/containerd-config.ts'
import { criSettings } from '../../../adapters/containerd-config/cri-settings.ts'
import { askContainerd } from '../../../adapters/containerd-config/running-containerd.ts'
import { removeBootEntry } from '../../../adapters/hosts-toml/boot-files.ts'
import { cleanupHosts } from '../../../adapters/hosts-toml/configure.ts'
import { asideDirs } from '../../../adapters/hosts-toml/ignored-files.ts'
import { ContainerdClient } from '../../../adapters/stores/containerd/client.ts'
import { ignoreMissing, StarlingError } from '../../../base/core/errors.ts'
import { someOf } from '../../../base/core/some-of.ts'
import { serverFolder } from '../../../cluster/supervisor/cluster-store.ts'
import { endAllImports } from '../../../images/import/end-all.ts'
import { releaseImages } from '../../../node/release-images.ts'
import { removeDataFiles } from '../../host-installer/data-files.ts'
import { unitFile } from '../../host-installer/plan.ts'
import { recordFile } from '../../host-installer/record.ts'
import type { CleanupMounts, NodeCleanup } from '../plan/task-pods.ts'
import { onHost } from './host-files.ts'
import { configFileOf } from './inspect.ts'

/**
 * Removes Starling's changes from a node whose agent has stopped. The mirror entries go first, so that no pull needs a deleted file.
 * The report lists the paths that stay, because they are the operator's.
 * @throws StarlingError USAGE, STORE_UNAVAILABLE, CONFIG_INVALID, DISK_FULL; Error if a file is unreadable
 */
export async function cleanNode(request: NodeCleanup, mounts: CleanupMounts): Promise<void> {
  const { certsDir, dataDir } = request
  const socket = onHost(mounts.host, request.socket)
  // A host that was set up manually has only the unit.
  const standalone = [recordFile, unitFile, join(dataDir, serverFolder)].find((path) =>
    existsSync(onHost(mounts.host, path)),
  )
  if (standalone !== undefined)
    throw new StarlingError(
      'USAGE',
      `this node has a standalone installation (${standalone}), whose files and copies look the same`,
      {
        hint: 'first remove it from the node, with starling uninstall or manually',
      },
    )
  const kept = certsDir === undefined ? [] : await restoreHosts(certsDir)
  await releaseImages(socket)
  if (request.purges) {
    await endAllImports(socket)
    kept.push(...(await removeData(request, mounts)))
  }
  await writeFile(mounts.report, someOf(kept))
}

async function removeData({ dataDir, socket }: NodeCleanup, mounts: CleanupMounts): Promise<string[]> {
  const users = await filesNaming(dataDir, mounts.host, socket)
  if (users.length > 0)
    throw new StarlingError(
      'USAGE',
      `pulls would fail without ${dataDir}, which is named in ${someOf(users, 3)}`,
      {
        hint: "remove the mirror from your platform's registry settings",
      },
    )
  const remaining = await removeDataFiles(mounts.data)
  // This fails for a directory with the operator's files, and for a link or a mount point, which are the operator's too.
  await rmdir(join(mounts.dataParent, basename(dataDir))).catch(() => undefined)
  return remaining.map((path) => join(dataDir, relative(mounts.data, path)))
}

async function restoreHosts(certsDir: string): Promise<string[]> {
  const { refused } = await cleanupHosts({ certsDir })
  await removeBootEntry(certsDir, false)
  return [...refused.map(({ folder }) => join(certsDir, folder)), ...(await asideDirs(certsDir))]
}

/** The files of containerd's configuration that refer to a file in `dir`. A missing certificate fails every pull from their registry. */
async function filesNaming(dir: string, root: string, socket: string): Promise<string[]> {
  const locate = (path: string) => onHost(root, path)
  using client = new ContainerdClient(locate(socket))
  const main = configFileOf(root, socket, (await client.contentPath()) ?? '')
  const { version, dropInDir } = await askContainerd(locate(socket))
  const files = await readExistingFiles(main, { dropInDir, locate })
  const { configPath = '' } = criSettings(files, version)
  const inDir = new RegExp(`(?<![\\w.-])${RegExp.escape(join(dir, '/'))}`)
  const namesDir = (text: string) => inDir.test(text.replaceAll(/^\s*#.*/gm, ''))
  const found = files.filter(({ text }) => namesDir(text)).map(({ path }) => path)
  const children = async (path: string) => {
    const stat = await lstat(locate(path)).catch(ignoreMissing)
    return stat?.isDirectory() ? (await readdir(locate(path))).map((name) => join(path, name)) : []
  }
  for (const certsDir of configPath.split(':').filter(Boolean))
    for (const registryDir of await children(certsDir))
      for (const path of await children(registryDir)) {
        const link = await readlink(join(locate(registryDir), basename(path))).catch(() => '')
        const text =
          basename(path) === 'hosts.toml' && (await readFile(locate(path), 'utf8').catch(ignoreMissing))
        if (namesDir(link) || namesDir(text || '')) found.push(path)
      }
  return found
}
