import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { gunzipSync } from 'node:zlib'
import { eventually } from '../../support/eventually.ts'
import { chart, clusterValues } from '../../support/kube/chart.ts'
import type { KubeCluster } from '../../support/kube/cluster.ts'
import { runOrFail } from '../../support/processes.ts'
import { starlingBin } from '../../support/starling-program.ts'

type Keys = Readonly<Record<string, string>>

/** A release in its own namespace. Its pods stay pending, because the main release has their host ports. */
export function releaseIn(cluster: KubeCluster, program: 'helm' | 'helm3', namespace: string) {
  const { control } = cluster
  const kubectl = (...args: readonly string[]) => control.kubectl('--namespace', namespace, ...args)
  const secret = () => kubectl('get', 'secret', 'starling-authority', '-o', 'json')
  const helm = async (...args: readonly string[]) => {
    const { code, stdout, stderr } = await control.run(program, [...args, '--namespace', namespace])
    assert.equal(code, 0, stderr)
    return stdout
  }
  return {
    kubectl,
    helm,
    install: (source: string, ...args: readonly string[]) =>
      helm(
        'upgrade',
        '--install',
        'starling',
        source,
        '--create-namespace',
        ...clusterValues(cluster),
        ...args,
      ),
    keys: async (): Promise<Keys> =>
      (await control.get<{ data: Keys }>(`namespaces/${namespace}/secrets/starling-authority`)).data,
    /** Applies one rotation step. */
    async rotate() {
      const words = [starlingBin, 'trust', 'secret', '--rotate']
      const { stdout } = await runOrFail(process.execPath, words, { input: await secret() })
      await control.apply(stdout)
    },
    /** The number of revisions in Helm's storage that contain one of these keys. */
    async revisionsWith(keys: Keys) {
      const { items } = JSON.parse(await kubectl('get', 'secrets', '-l', 'owner=helm', '-o', 'json'))
      return items.filter(({ data }: { data: Keys }) => {
        const stored = gunzipSync(Buffer.from(atob(data.release ?? ''), 'base64')).toString()
        return Object.values(keys).some((key) => stored.includes(key))
      }).length
    },
  }
}

/** Tests of the keys across Helm operations. They need a running release in the namespace `starling`. */
export function helmKeysTests(getCluster: () => KubeCluster): void {
  describe('and its keys', { concurrency: true }, () => {
    it('an administrator of one namespace can install and upgrade the chart', async () => {
      const cluster = getCluster()
      const { helm, kubectl, keys } = releaseIn(cluster, 'helm', 'tenant')
      await kubectl('create', 'namespace', 'tenant')
      await kubectl('create', 'rolebinding', 'tenant', '--clusterrole=admin', '--user=tenant')
      const values = [
        ...clusterValues(cluster),
        '--set',
        'priorityClassName=,public.duringOutage=false',
        '--kube-as-user=tenant',
      ]
      await helm('install', 'starling', chart, ...values)
      await eventually(keys, { timeoutMs: 90_000, intervalMs: 1000, what: 'the Job creates the Secret' })
      await helm('upgrade', 'starling', chart, ...values)
      await helm('uninstall', 'starling', '--kube-as-user=tenant')
    })

    for (const [program, name] of [
      ['helm3', 'Helm 3'],
      ['helm', 'Helm 4'],
    ] as const) {
      it(`${name} stores no key, and changes none in an upgrade, rollback or reinstallation`, async () => {
        const { helm, kubectl, install, keys, rotate, revisionsWith } = releaseIn(
          getCluster(),
          program,
          `${program}-new`,
        )
        await install(chart)
        const first = await eventually(keys, {
          timeoutMs: 90_000,
          intervalMs: 500,
          what: 'the Job creates the Secret',
        })
        await install(chart, '--set', 'resolveTags=false')
        assert.deepEqual(await keys(), first)
        await rotate()
        const rotated = await keys()
        assert.notEqual(rotated.psk, first.psk)
        await helm('rollback', 'starling', '1')
        // This revision has the Job, which must leave an existing Secret alone.
        await kubectl('wait', '--for=condition=Complete', '--timeout=90s', 'jobs', '--all')
        assert.equal(await revisionsWith(first), 0)
        await helm('uninstall', 'starling')
        await install(chart)
        assert.equal(
          await kubectl('get', 'jobs,roles', '-o', 'name'),
          'role.rbac.authorization.k8s.io/starling\n',
        )
        await helm('uninstall', 'starling')
        assert.deepEqual(await keys(), rotated)
      })
    }
  })
}
