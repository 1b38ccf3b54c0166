import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { before, describe, it, type TestContext } from 'node:test'
import { parse } from 'yaml'
import { version } from '../../../lib/base/system/version.ts'
import { eventually } from '../../support/eventually.ts'
import { chart } from '../../support/kube/chart.ts'
import type { KubeCluster } from '../../support/kube/cluster.ts'
import { runOrFail } from '../../support/processes.ts'
import { projectDir } from '../../support/project.ts'
import { extractCommit, skipWithoutCommit } from '../../support/released.ts'
import { releaseIn } from './helm-keys.ts'

const waiting = { timeoutMs: 90_000, intervalMs: 1000 }
/** Version 0.14.0, the last one with the unsafe defaults and the removed settings. Its release must be paused for an upgrade. */
const oldRelease = 'b616958a'
/** Version 0.15.0, which only warned of the carried defaults. */
const nextRelease = 'd15b2222'
const paused = '--set=paused=true'

/** Tests of upgrades with Helm alone. They need a running release in the namespace `starling`, whose ports keep their pods pending. */
export function helmUpgradeTests(getCluster: () => KubeCluster): void {
  for (const program of ['helm3', 'helm'] as const)
    describe(`and its upgrades with ${program}`, { skip: skipWithoutCommit(oldRelease) }, () => {
      const oldDir = () => join(getCluster().dir, `${program}-${oldRelease}`)
      const nextDir = () => join(getCluster().dir, `${program}-${nextRelease}`)
      before(async () => {
        await extractCommit(oldRelease, oldDir(), 'deploy')
        await extractCommit(nextRelease, nextDir(), 'deploy')
      })

      function open(test: TestContext, name: string) {
        const namespace = `${program}-${name}`
        const release = releaseIn(getCluster(), program, namespace)
        // Its pods would take the host ports during the main release's next rollout.
        test.after(() => release.helm('uninstall', 'starling'))
        const file = async (key: string) =>
          parse(atob(JSON.parse(await release.kubectl('get', 'secret', 'starling', '-o=json')).data[key]))
        return {
          ...release,
          namespace,
          file,
          /** Only the old chart matters, so its pods get the current image. */
          installOld: (...args: readonly string[]) =>
            release.install(join(oldDir(), 'deploy/helm/starling'), `--set=image.tag=${version}`, ...args),
          upgrade: (...args: readonly string[]) => release.helm('upgrade', 'starling', chart, ...args),
          async rules() {
            const config = await file('config.yaml')
            return [config.private, config.resolveTags, config.public.duringOutage, config.keepUsed.enabled]
          },
        }
      }

      it('adopts the new defaults, unless the operator has or may have chosen a value', async (test) => {
        const { helm, installOld, upgrade, rules } = open(test, 'defaults')
        const safe = ['credentials', 'current', 'namespaces', true]
        await installOld(paused)
        for (const flags of [[], ['--reset-then-reuse-values']]) {
          assert.doesNotMatch(await upgrade(...flags), /WARNING: --reuse-values/)
          assert.deepEqual(await rules(), safe)
          await helm('rollback', 'starling', '1')
        }
        const chosen = await upgrade('--reuse-values', '--set=private=credentials')
        assert.match(chosen, /off: hostCAs, keepUsed, public\.duringOutage/)
        assert.deepEqual(await rules(), ['credentials', 'current', false, false])
        await upgrade('--reset-then-reuse-values')
        assert.deepEqual(await rules(), safe)

        await installOld(paused, '--set-json=private=[]', '--set=resolveTags=true,keepUsed.enabled=false')
        await upgrade('--reuse-values')
        assert.deepEqual(await rules(), [[], true, false, false])
        await upgrade('--reset-then-reuse-values')
        assert.deepEqual(await rules(), [[], true, 'namespaces', false])
      })

      it('refuses to end the cover of private images silently, also after 0.15.0', async (test) => {
        const { helm, installOld, upgrade, rules } = open(test, 'cover')
        const refusal = /could no longer start in a registry outage; use (\S+) instead.* pass --set (\S+)/
        await installOld(paused)
        await assert.rejects(upgrade('--reuse-values'), refusal)
        await helm('upgrade', 'starling', join(nextDir(), 'deploy/helm/starling'), '--reuse-values')
        // A preset adds this key, which the old defaults lack.
        const refused = upgrade('--reuse-values', '--set-json=registryEndpoints={}')
        const [, fix = '', choice] = refusal.exec(await refused.catch(String)) ?? assert.fail('upgraded')
        await upgrade(fix)
        assert.deepEqual(await rules(), ['credentials', 'current', 'namespaces', true])

        await helm('rollback', 'starling', '2')
        await upgrade(fix, `--set=${choice}`)
        await upgrade('--reuse-values')
        assert.deepEqual(await rules(), ['credentials', 'current', false, true])
      })

      it('refuses removed settings, and deletes them with the options that it prints', async (test) => {
        const { helm, installOld, upgrade, rules, file } = open(test, 'removed')
        await installOld(
          paused,
          '--set=private=auto,resolveTags.a\\.test=fresh,config.transfer.mode=proxy,config.transfer.metered=true',
        )
        const message = await upgrade('--reuse-values').then(() => assert.fail('upgraded'), String)
        const options = [...message.matchAll(/--set '(\S+=null)'/g)].map(([, option]) => `--set=${option}`)
        assert.equal(options.length, 3, message)
        await upgrade('--reset-then-reuse-values', ...options)
        assert.deepEqual((await rules()).slice(0, 2), ['credentials', { '*': 'current' }])
        assert.deepEqual((await file('config.yaml')).transfer, { metered: true })

        await installOld(paused, '--set-json=mirrors={"*": null, "a.test": {}}')
        await assert.rejects(upgrade('--reset-then-reuse-values'), /"\*" without a value/)
        const edited = join(getCluster().dir, `${program}-values.yaml`)
        const values = await helm('get', 'values', 'starling', '--output=yaml')
        await writeFile(edited, values.replace(/^.*'\*'.*\n/m, ''))
        await upgrade('--reset-values', '--values', edited)
        assert.deepEqual((await file('registries.yaml')).mirrors, { 'a.test': {} })
      })

      it('refuses a release before 0.16.0 until it is paused, and its keys are protected', async (test) => {
        const { dir, control } = getCluster()
        const { kubectl, installOld, upgrade, keys, namespace } = open(test, 'paused')
        await installOld()
        const first = await eventually(keys, waiting)
        await assert.rejects(upgrade(), /0\.14\.0 is running.*kubectl starling pause/)

        const env = { PATH: process.env.PATH, HOME: dir, KUBECONFIG: control.kubeconfig }
        const plugin = join(projectDir, 'bin/kubectl-starling')
        await runOrFail(plugin, ['pause', '-n', namespace], { env, timeoutMs: 180_000 })
        await kubectl('annotate', 'daemonset', 'starling', 'starling/keys-outside-release-')
        await kubectl('annotate', 'secret', 'starling-authority', 'helm.sh/resource-policy-')
        const message = await upgrade().then(() => assert.fail('upgraded'), String)
        await control.kubectl(...(/kubectl (annotate .*=keep)/.exec(message)?.[1] ?? message).split(' '))
        await upgrade()
        assert.deepEqual(await keys(), first)
      })
    })
}
