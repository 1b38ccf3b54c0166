import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { WhereView } from '../../../lib/base/core/ops-view.ts'
import { eventually } from '../../support/eventually.ts'
import { starlingOn } from '../../support/kube/chart.ts'
import { type KubeCluster, refusePod, registryName, runPod } from '../../support/kube/cluster.ts'
import { sleepingImage } from '../../support/kube/images.ts'
import type { KubeMachine } from '../../support/kube/machine.ts'
import { htpasswd, pullSecret } from '../../support/upstream-registry.ts'
import { alwaysPull } from './k3s-tags.ts'

/**
 * Has the first node run a private image, and a public tag that is then pushed again.
 * @param port a free one for the private registry, which also distinguishes the names
 * @returns a check that the second node's pods get what they would get without Starling
 */
export async function seedRiskyImages(cluster: KubeCluster, port: number): Promise<() => Promise<void>> {
  const [first, second] = cluster.machines as [KubeMachine, KubeMachine]
  const { kubectl, apply } = cluster.control
  const [host, name] = [`${registryName}:${port}`, `risky-${port}`]
  const htpasswdFile = join(cluster.dir, name)
  await writeFile(htpasswdFile, htpasswd)
  const guarded = await cluster.startRegistry({ port, htpasswdFile })
  const stringData = { '.dockerconfigjson': JSON.stringify({ auths: { [host]: pullSecret } }) }
  const secret = { metadata: { name }, type: 'kubernetes.io/dockerconfigjson', stringData }
  await apply(JSON.stringify({ apiVersion: 'v1', kind: 'Secret', ...secret }))
  const [closed, moving] = [`${host}/team/closed:1`, `${registryName}/team/${name}:main`]
  const content = await sleepingImage(`${name} closed`)
  await guarded.store('team/closed', '1', content)
  await cluster.registry.store(`team/${name}`, 'main', await sleepingImage(`${name} old`))
  const withSecret = { imagePullSecrets: [{ name }] }
  await runPod(cluster, `${name}-closed`, { image: closed, on: first, spec: withSecret })
  await runPod(cluster, `${name}-old`, { image: moving, on: first })
  const next = await sleepingImage(`${name} new`)
  await cluster.registry.store(`team/${name}`, 'main', next)

  return async () => {
    for (const image of [closed, moving]) {
      const isKnown = async () =>
        (await starlingOn<WhereView>(cluster, second, 'where', image)).holders.length > 0
      await eventually(isKnown, { timeoutMs: 60_000, intervalMs: 500, what: `the announcement of ${image}` })
    }
    await runPod(cluster, `${name}-new`, { image: moving, on: second, spec: alwaysPull(moving) })
    const id = await kubectl(
      'get',
      'pod',
      `${name}-new`,
      '-o=jsonpath={.status.containerStatuses[0].imageID}',
    )
    assert.equal(id.split('@')[1], next.root.digest)
    await refusePod(cluster, `${name}-tag`, { image: closed, on: second })
    await refusePod(cluster, `${name}-digest`, {
      image: `${host}/team/closed@${content.root.digest}`,
      on: second,
    })
    await runPod(cluster, `${name}-allowed`, { image: closed, on: second, spec: withSecret })
    await kubectl(
      'delete',
      'pod',
      ...['closed', 'old', 'new', 'allowed'].map((pod) => `${name}-${pod}`),
      '--force',
    )
  }
}
