import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { parse } from 'yaml'
import { removedSettings } from '../../lib/base/config/removed-settings.ts'
import { findOrFetch } from '../support/conda-programs.ts'
import { runOrFail, runToEnd } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import { beyondGate } from '../support/scope.ts'

const helm = await findOrFetch('helm')
const template = [
  'template',
  join(projectDir, 'deploy/helm/starling'),
  '--show-only=templates/secret.yaml',
  '--values=-',
]

for (const name of ['helm', 'helm3'] as const) {
  const program = await findOrFetch(name)

  describe(`the chart's values with ${name}`, {
    skip: (name === 'helm3' && beyondGate) || ('missing' in program && program.missing),
  }, () => {
    const render = (values: object, ...args: readonly string[]) =>
      runToEnd('path' in program ? program.path : name, [...template, ...args], {
        input: JSON.stringify({ image: { repository: 'starling' }, ...values }),
      })
    async function fileWith(file: string, values: object, ...args: readonly string[]) {
      const { code, stdout, stderr } = await render(values, ...args)
      assert.equal(code, 0, stderr)
      return parse(parse(stdout).stringData[file])
    }
    async function rulesWith(values: object) {
      const config = await fileWith('config.yaml', values)
      return [config.private, config.resolveTags, config.public.duringOutage, config.keepUsed.enabled]
    }

    it('write the safe defaults explicitly, also for an empty value', async () => {
      for (const values of [{}, { private: '', resolveTags: '' }, { private: null, resolveTags: null }])
        assert.deepEqual(await rulesWith(values), ['credentials', 'current', 'namespaces', true])
    })

    it('keep each choice, also under config', async () => {
      for (const resolveTags of [true, false]) {
        const chosen = {
          private: [],
          resolveTags,
          public: { duringOutage: false },
          keepUsed: { enabled: false },
        }
        for (const values of [chosen, { config: chosen }])
          assert.deepEqual(await rulesWith(values), [[], resolveTags, false, false])
      }
    })

    it('check the tags of each registry that a map does not name', async () => {
      const chosen = { resolveTags: { 'a.test': false } }
      for (const values of [chosen, { config: chosen }])
        assert.deepEqual((await rulesWith(values))[1], { '*': 'current', 'a.test': false })
      assert.deepEqual((await rulesWith({ resolveTags: { '*': false } }))[1], { '*': false })
    })

    it('fail with the replacement of each removed setting, in every place', async () => {
      for (const { key, value, replacement } of removedSettings) {
        const paths = [key, ...(key === 'resolveTags' ? [`${key}.docker\\.io`] : [])]
        for (const path of paths.flatMap((one) => [`config.${one}`, ...(key.includes('.') ? [] : [one])])) {
          const { stderr } = await render({}, `--set=${path}=${value ?? false}`)
          assert.ok(stderr.includes(replacement) && stderr.includes(`--set '${path}=null'`), stderr)
        }
      }
      assert.deepEqual((await fileWith('config.yaml', {}, '--set=config.transfer.mode=null')).transfer, {})
    })

    it('fail if the defaults of a chart without keepUsed were carried over', async () => {
      const { stderr } = await render({ private: [], resolveTags: true, keepUsed: null }, '--is-upgrade')
      assert.match(stderr, /--reset-then-reuse-values/)
    })

    it('fail only if carried defaults would keep private images from starting in an outage', async () => {
      const carried = { private: '', public: { duringOutage: false }, defaultsRevision: null }
      assert.match(
        (await render(carried, '--is-upgrade')).stderr,
        /could no longer start in a registry outage/,
      )
      assert.equal((await render(carried)).code, 0)
      for (const change of [
        { defaultsRevision: 1 },
        { cleanupHook: { enabled: 'auto', timeoutSeconds: 120 } },
        { private: 'credentials' },
        { config: { private: [] } },
        { public: { duringOutage: 'namespaces' } },
        { config: { public: { duringOutage: true } } },
      ])
        await fileWith('config.yaml', { ...carried, ...change }, '--is-upgrade')
    })

    it('reject only a request for the removed uninstall hook', async () => {
      assert.match(
        (await render({ cleanupHook: { enabled: true } })).stderr,
        /run kubectl starling uninstall/,
      )
      for (const enabled of ['auto', false, null])
        await fileWith('config.yaml', { cleanupHook: { enabled, timeoutSeconds: 120 } }, '--is-upgrade')
    })

    it('mirror only the listed registries, or all registries by default', async () => {
      const namesWith = async (values: object) =>
        Object.keys((await fileWith('registries.yaml', values)).mirrors)
      for (const values of [{}, { mirrors: { '*': {} } }, { mirrors: { '*': null } }])
        assert.deepEqual(await namesWith(values), ['*'])
      assert.deepEqual(await namesWith({ mirrors: { 'docker.io': {} } }), ['docker.io'])
      assert.deepEqual(await namesWith({ mirrors: null }), [])
      assert.match(
        (await render({ mirrors: { '*': null, 'docker.io': null } })).stderr,
        /"\*" without a value/,
      )
    })

    it("get a preset's endpoints only for registries that are shared, not blocked, and have none", async () => {
      const preset = `--values=${join(projectDir, 'deploy/helm/starling/presets/bottlerocket.yaml')}`
      const mirrorsWith = async (values: object, ...args: readonly string[]) =>
        (await fileWith('registries.yaml', values, preset, ...args)).mirrors
      const hub = { endpoint: ['https://registry-1.docker.io'] }
      const own = { endpoint: ['https://cache.test'] }
      assert.partialDeepStrictEqual(await mirrorsWith({}), { '*': {}, 'docker.io': hub, 'quay.io': {} })
      assert.deepEqual(await mirrorsWith({ mirrors: { 'docker.io': null, 'quay.io': own } }), {
        'docker.io': hub,
        'quay.io': own,
      })
      assert.deepEqual(await mirrorsWith({ mirrors: { '*': own } }), { '*': own })
      assert.equal(
        (await mirrorsWith({ config: { blockedRegistries: ['docker.io'] } }))['docker.io'],
        undefined,
      )
      assert.deepEqual(await mirrorsWith({}, '--set=containerd.manageHosts=true'), { '*': {} })
    })
  })
}

it('takes the timing of probes from values, and has the same defaults without them', {
  skip: 'missing' in helm && helm.missing,
}, async () => {
  if ('missing' in helm) return
  const containerWith = async (values: object) => {
    const input = JSON.stringify({ image: { repository: 'starling' }, ...values })
    const args = template.with(2, '--show-only=templates/daemonset.yaml')
    const { stdout } = await runOrFail(helm.path, args, { input })
    const daemonSet = stdout.split('\n---').find((text) => text.includes('kind: DaemonSet'))
    return parse(daemonSet ?? '').spec.template.spec.containers[0]
  }
  const absent = { startupProbe: null, readinessProbe: null, livenessProbe: null }
  assert.deepEqual(await containerWith(absent), await containerWith({}))
  assert.partialDeepStrictEqual(await containerWith({ livenessProbe: { timeoutSeconds: 77 } }), {
    livenessProbe: { timeoutSeconds: 77, failureThreshold: 6 },
    startupProbe: { httpGet: { path: '/healthz?started' } },
  })
})
