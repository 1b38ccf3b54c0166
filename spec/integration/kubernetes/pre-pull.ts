import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { eventually } from '../../support/eventually.ts'
import { starlingReference } from '../../support/kube/chart.ts'
import { type KubeCluster, refusePod } from '../../support/kube/cluster.ts'
import { pushImage } from '../../support/kube/images.ts'
import { buildImage } from '../../support/oci-image.ts'
import { runOrFail } from '../../support/processes.ts'
import { starlingBin } from '../../support/starling-program.ts'
import { htpasswd, pullSecret, type UpstreamRegistry } from '../../support/upstream-registry.ts'

/**
 * Tests of `starling spread --as-pods` on the three nodes that `newNodeTests` leaves.
 * @param port of a registry that the release treats as private
 */
export function prePullTests(getCluster: () => KubeCluster, port: number): void {
  const host = `registry.test:${port}`
  const image = `${host}/team/bare:1`
  const kubectl = (...args: readonly string[]) => getCluster().control.kubectl('--namespace=team', ...args)
  let registry: UpstreamRegistry
  /** Only blobs count, because the registry serves a private image's manifest to each pull. */
  const downloads = () =>
    registry
      .requests()
      .filter(({ method, status, path }) => method === 'GET' && status < 300 && !path.includes('/manifests/'))

  async function nodesOf(name: string): Promise<string[]> {
    const selector = `--selector=app.kubernetes.io/instance=${name}-images`
    const nodes = await kubectl(
      'get',
      'pods',
      selector,
      '--field-selector=status.phase=Running',
      '-o=jsonpath={.items[*].spec.nodeName}',
    )
    return nodes.split(' ').sort()
  }

  async function prePull(name: string, placement: object, ...flags: readonly string[]): Promise<void> {
    const containers = [{ name: 'app', image, resources: { limits: { 'nvidia.com/gpu': 1 } } }]
    const spec = { template: { spec: { serviceAccountName: 'app', containers, ...placement } } }
    const input = JSON.stringify({
      apiVersion: 'apps/v1',
      kind: 'Deployment',
      metadata: { name, namespace: 'team' },
      spec,
    })
    const command = [
      starlingBin,
      'spread',
      '-f',
      '-',
      '--as-pods',
      '--helper-image',
      starlingReference,
      ...flags,
    ]
    const { stdout } = await runOrFail(process.execPath, command, { input })
    const created = await getCluster().control.apply(stdout, '-o=name')
    await kubectl('rollout', 'status', '--timeout=100s', created.trim()).catch(async (cause) => {
      throw new Error(await kubectl('get', 'events'), { cause })
    })
  }

  async function createRestrictedNamespace(): Promise<void> {
    await kubectl('create', 'namespace', 'team')
    await kubectl('label', 'namespace', 'team', 'pod-security.kubernetes.io/enforce=restricted')
    const stringData = { '.dockerconfigjson': JSON.stringify({ auths: { [host]: pullSecret } }) }
    const items = [
      {
        apiVersion: 'v1',
        kind: 'Secret',
        metadata: { name: 'pull' },
        type: 'kubernetes.io/dockerconfigjson',
        stringData,
      },
      {
        apiVersion: 'v1',
        kind: 'ServiceAccount',
        metadata: { name: 'app' },
        imagePullSecrets: [{ name: 'pull' }],
      },
    ]
    await getCluster().control.apply(
      JSON.stringify({ apiVersion: 'v1', kind: 'List', items }),
      '--namespace=team',
    )
  }

  it('pre-pulls a private image without a shell onto the selected nodes, with one download', async (test) => {
    const cluster = getCluster()
    const bare = await buildImage({
      seed: 'bare',
      layers: [{ sizeBytes: 20_000_000 }],
      entrypoint: ['/must-not-run'],
    })
    await pushImage(cluster.registry, 'team/bare:1', bare)
    const htpasswdFile = join(cluster.dir, 'htpasswd')
    await writeFile(htpasswdFile, htpasswd)
    registry = await cluster.startRegistry({
      port,
      htpasswdFile,
      storageDir: join(cluster.dir, 'registry-443', 'storage'),
    })
    await createRestrictedNamespace()
    await kubectl('label', 'nodes', 'node-2', 'node-3', 'pool=gpu')

    const startedMs = performance.now()
    await prePull('app', { nodeSelector: { pool: 'gpu' } })
    test.diagnostic(`${((performance.now() - startedMs) / 1000).toFixed(1)} s to pre-pull onto two nodes`)
    assert.deepEqual(await nodesOf('app'), ['node-2', 'node-3'])
    for (const { digest } of bare.layers)
      assert.equal(downloads().filter(({ path }) => path.includes(digest)).length, 1)
    await Promise.all(cluster.machines.map((on) => refusePod(cluster, `no-secret-${on.name}`, { image, on })))
  })

  it('keeps copies in different zones, and restores a lost copy from peers', async () => {
    registry.forget()
    await prePull('kept', {}, '--copies', '2')
    const [inZoneA = '', inZoneB] = await nodesOf('kept')
    assert.equal(inZoneB, 'node-3')
    await kubectl('cordon', inZoneA)
    await kubectl('delete', 'pods', `--field-selector=spec.nodeName=${inZoneA}`, '--wait=false')
    const replacement = inZoneA === 'node-1' ? 'node-2' : 'node-1'
    await eventually(async () => (await nodesOf('kept')).includes(replacement), {
      timeoutMs: 60_000,
      intervalMs: 500,
    })
    assert.deepEqual(downloads(), [])
    await kubectl('uncordon', inZoneA)
  })
}
