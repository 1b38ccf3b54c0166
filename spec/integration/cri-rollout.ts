import { readFile, writeFile } from 'node:fs/promises'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import type { Lab, LabNode } from './containerd-lab.ts'

/** Pulls an image as the kubelet does. */
export async function kubeletPull({ containerd, pullSecret }: LabNode, name: string): Promise<void> {
  using cri = openCri(containerd.socket, 300_000)
  await cri.pull(name, pullSecret)
}

/** Restarts every containerd with an edited config.toml, and waits until the running nodes have reconnected. */
export async function reconfigureContainerds(lab: Lab, edit: (toml: string) => string): Promise<void> {
  await Promise.all(
    lab.nodes.map(async ({ containerd, starling }) => {
      await writeFile(containerd.configFile, edit(await readFile(containerd.configFile, 'utf8')))
      await containerd.restart()
      const isConnected = async () =>
        !starling.running || (await starling.ops<StatusView>('status')).store.state === 'connected'
      await eventually(isConnected, { timeoutMs: 30_000, what: `${starling.name} reconnects to containerd` })
    }),
  )
}
