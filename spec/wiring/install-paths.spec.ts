// `kubectl starling install` checks the host paths that the rendered pod needs.

import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import type { InspectionRequest } from '../../lib/tools/cluster-installer/plan/facts.ts'
import type { ChartValues } from '../../lib/tools/cluster-installer/plan/values.ts'
import { hostPaths } from '../tools/guards/fake-objects.ts'
import { empty, run } from './harness/installer.ts'

/** A cluster whose nodes have only the path `existing`, and whose chart mounts the file that `pathOf` returns. */
function clusterWith(t: TestContext, existing: string, pathOf: (values: ChartValues) => string) {
  const cluster = empty({
    inspection: {
      get missingPaths() {
        const task = Object(cluster.objects.find(({ metadata }) => metadata.name === 'starling-inspect'))
        const request: InspectionRequest = JSON.parse(task.spec.template.spec.initContainers.at(-1).args[2])
        return (request.requiredPaths ?? []).filter(({ path }) => path !== existing)
      },
    },
  })
  const runHelm = cluster.helm.run.bind(cluster.helm)
  t.mock.method(cluster.helm, 'run', (args: readonly string[], input = '') => {
    const output = runHelm(args, input)
    if (args[0] !== 'template' || args[1] !== 'starling') return output
    const agent = JSON.parse(output)
    const { volumes, containers } = agent.spec.template.spec
    volumes.push({ name: 'own', hostPath: { path: pathOf(JSON.parse(input)), type: 'File' } })
    containers[0].volumeMounts = [{ name: 'own' }]
    return JSON.stringify(agent)
  })
  return cluster
}

it('refuses values whose host path the nodes lack, before any change', async (t) => {
  const cluster = clusterWith(t, '/other', () => '/wanted')
  assert.match(await run(t, cluster, 'install', 1), /a, b: .*\/wanted.*\[PATH_MISSING\]/)
  assert.deepEqual(cluster.changes, [])
})

it('checks the paths of the final plan, if the inspection has moved them', async (t) => {
  const pathOf = ({ containerd }: ChartValues) => containerd?.contentPath ?? '/draft'
  await run(t, clusterWith(t, hostPaths.contentPath, pathOf), 'install')
  assert.match(await run(t, clusterWith(t, '/draft', pathOf), 'install', 1), /\[PATH_MISSING\]/)
})
