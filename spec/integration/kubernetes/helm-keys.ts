import assert from 'node:assert/strict'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { gunzipSync } from 'node:zlib'
import { eventually } from '../../support/eventually.ts'
import { chart, clusterValues } from '../../support/kube/chart.ts'
import type { KubeCluster } from '../../support/kube/cluster.ts'
import { runOrFail } from '../../support/processes.ts'
import { projectDir } from '../../support/project.ts'
import { skipWithoutReleased } from '../../support/released.ts'
import { starlingBin } from '../../support/starling-program.ts'

type Keys = Readonly<Record<string, string>>

/** The first and the last commit whose chart rendered the keys. */
const releasedCharts = { helm3: 'adbf077', helm: '9a04654' } as const

/** A release in its own namespace. Its pods stay pending, because the main release has their host ports. */
function releaseIn(cluster: KubeCluster, program: 'helm' | 'helm3', namespace: string) {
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
    /** Applies one rotation step, and returns the command's notes. */
    async rotate() {
      const words = [starlingBin, 'trust', 'secret', '--rotate']
      const { stdout, stderr } = await runOrFail(process.execPath, words, { input: await secret() })
      await control.apply(stdout)
      return stderr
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

async function extractChart({ dir }: KubeCluster, commit: string): Promise<string> {
  const target = join(dir, commit)
  await mkdir(target)
  await runOrFail('git', ['archive', '--output', `${target}.tar`, `${commit}:deploy/helm/starling`], {
    cwd: projectDir,
  })
  await runOrFail('tar', ['-xf', `${target}.tar`, '-C', target])
  return target
}

/** Tests of the keys across Helm operations. They need a running release in the namespace `starling`. */
export function helmKeysTests(getCluster: () => KubeCluster): void {
  describe('and its keys', { concurrency: true }, () => {
    it('an administrator of one namespace can install and upgrade the chart', async () => {
      const cluster = getCluster()
      const { helm, kubectl, keys } = releaseIn(cluster, 'helm', 'tenant')
      await kubectl('create', 'namespace', 'tenant')
      await kubectl('create', 'rolebinding', 'tenant', '--clusterrole=admin', '--user=tenant')
      const values = [...clusterValues(cluster), '--set', 'priorityClassName=', '--kube-as-user=tenant']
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
        await install(chart, '--set', 'private=registry.test')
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

      it(`${name} keeps the keys of a released chart, and the notes remove them from its history`, {
        skip: skipWithoutReleased(),
      }, async () => {
        const cluster = getCluster()
        const { helm, kubectl, install, keys, rotate, revisionsWith } = releaseIn(
          cluster,
          program,
          `${program}-old`,
        )
        const released = await extractChart(cluster, releasedCharts[program])
        await install(released)
        const first = await keys()
        await kubectl('annotate', 'secret', 'starling-authority', 'helm.sh/resource-policy-')
        await assert.rejects(install(chart), /kubectl annotate/)
        await kubectl('annotate', 'secret', 'starling-authority', 'helm.sh/resource-policy=keep')
        const notes = await install(chart, '--reuse-values')
        assert.deepEqual(await keys(), first)
        assert.equal(await revisionsWith(first), 1)

        const [, remedy = ''] = /kubectl (delete secret .*owner=helm.*)/.exec(notes) ?? []
        assert.ok((await rotate()).replace(/\s+/g, ' ').includes(remedy))
        const rotated = await keys()
        await cluster.control.kubectl(...remedy.replaceAll("'", '').split(' '))
        assert.equal(await revisionsWith(first), 0)
        await assert.rejects(helm('rollback', 'starling', '1'))
        // The manual's way back to an earlier chart.
        await install(released, '--set', 'trust.existingSecret=starling-authority')
        assert.equal(await revisionsWith(rotated), 0)
        await helm('uninstall', 'starling')
        assert.deepEqual(await keys(), rotated)
      })
    }
  })
}
