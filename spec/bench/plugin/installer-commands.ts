// The commands that change the installation. They run in this process, against a cluster in memory.

import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { elapse } from '../../support/elapse.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { FakeKubernetes } from '../../tools/guards/fake-kubernetes.ts'
import { objectOf } from '../../tools/guards/fake-objects.ts'
import { type ClusterSize, requestMs, stepMs, type TimeCommand } from './simulation.ts'

/** In an order in which each has something to do. */
const commands = ['install', 'rollback', 'repair --dry-run', 'pause', 'resume', 'uninstall']

export async function timeInstallerCommands(size: ClusterSize, rounds: number, time: TimeCommand) {
  const nodes = Array.from({ length: size.nodes }, (_, index) => `n${index}`)
  const objects = nodes.map((nodeName) =>
    objectOf('Pod', `app-${nodeName}`, 'app', {
      spec: { nodeName, containers: [{ name: 'app', image: nodeName }] },
      status: { containerStatuses: [{ name: 'app', imageID: fakeDigest(nodeName) }] },
    }),
  )
  for (let round = 0; round < rounds; round++) {
    const cluster = new FakeKubernetes({ nodes, objects, installedBy: 'helm' })
    cluster.delay = (line) =>
      elapse(requestMs + (line.startsWith('kubectl exec') ? stepMs : 0), 'a call of kubectl or Helm')
    for (const command of commands)
      await time(command, async () => {
        const { code, output } = await cluster.run({ mock }, ...command.split(' '), '--yes')
        assert.equal(code, 0, output)
      })
  }
}
