import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parseReference } from '../../lib/base/core/reference.ts'
import type { ClusterNode } from '../../spec/support/cluster/node-process.ts'
import { containerdAvailable, startContainerd, type TestContainerd } from '../../spec/support/containerd.ts'
import { installedContainerd } from '../../spec/support/containerd-release.ts'
import { onEarlyExit } from '../../spec/support/processes.ts'
import type { DemoStores } from './stores.ts'

/**
 * Runs an isolated containerd for each node. Pulls through Starling use the hosts.toml that the node writes.
 * @throws Error if containerd cannot run on this host
 */
export function containerdStores(registryUrl: string): DemoStores {
  const problem = containerdAvailable()
  if (problem !== undefined) throw new Error(`--containerd: ${problem}`)
  const containerds = new Map<string, TestContainerd>()
  const forget = onEarlyExit(() => {
    for (const containerd of containerds.values()) {
      const pid = containerd.pid()
      if (pid !== undefined) process.kill(pid, 'SIGKILL')
    }
  })
  const containerdOf = (node: ClusterNode): TestContainerd => {
    const containerd = containerds.get(node.name)
    if (containerd === undefined) throw new Error(`${node.name} has no containerd`)
    return containerd
  }
  /** Writes a hosts directory that bypasses the mirror. */
  const directHosts = async (node: ClusterNode, image: string): Promise<string> => {
    const folder = join(node.dir, 'direct.d')
    const { registry } = parseReference(image)
    await mkdir(join(folder, registry), { recursive: true })
    await writeFile(join(folder, registry, 'hosts.toml'), `server = "${registryUrl}"\n\n[host]\n`)
    return folder
  }
  return {
    async configFor({ name, dir }) {
      const containerd = await startContainerd({
        release: await installedContainerd(),
        dir: join(dir, 'containerd'),
        certsDir: join(dir, 'certs.d'),
      })
      containerds.set(name, containerd)
      return { type: 'containerd', socket: containerd.socket }
    },
    contentPath: (node) => containerdOf(node).contentPath,
    async pull(node, image, way) {
      const hosts = way === 'registry' ? ['--hosts-dir', await directHosts(node, image)] : []
      await containerdOf(node).pull(image, ...hosts)
    },
    async remove(node, image) {
      await containerdOf(node).ctr('images', 'rm', '--sync', image)
    },
    hints: (node, image) => {
      const ctr = `ctr --address ${containerdOf(node).socket} -n k8s.io images`
      return [
        ['List the images in containerd', `${ctr} list`],
        [
          'Pull an image with containerd',
          `${ctr} pull --hosts-dir ${node.dir}/certs.d --snapshotter native ${image}`,
        ],
      ]
    },
    async [Symbol.asyncDispose]() {
      forget()
      await Promise.all([...containerds.values()].map((containerd) => containerd.kill()))
    },
  }
}
