import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { configureHosts } from '../../../lib/adapters/hosts-toml/configure.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { type CertsLab, mirror, startCertsLab, tree } from './certs-lab.ts'
import { embeddedTable, route, startK3s } from './k3s-model.ts'

let lab: CertsLab
before(async () => {
  // As in a pod, which sees none of the host's TLS files.
  process.env.KUBERNETES_SERVICE_HOST = '127.0.0.1'
  lab = await startCertsLab()
})
after(() => lab[Symbol.asyncDispose]())

const k3sDir = 'agent/etc/containerd/certs.d'
const embedded = 'https://127.0.0.1:9345/v2'
const cache = 'https://cache.test/v2'
const itself = 'https://r.test/v2'
const disabled = 'disable-default-registry-endpoint: true'

/** The settings of K3s. Undefined endpoints mean that the name is not under `mirrors`. */
interface Policy {
  readonly endpoints: readonly string[] | undefined
  readonly wildcard: readonly string[] | undefined
  readonly config: 'none' | 'empty' | 'tls'
  readonly isDisabled: boolean
}

function filesOf({ endpoints, wildcard, config, isDisabled }: Policy, isOn: boolean): Record<string, string> {
  const tables = (urls: Policy['endpoints']) =>
    urls === undefined ? '' : (isOn ? embeddedTable() : '') + urls.map((url) => `[host."${url}"]\n`).join('')
  const hasServer = !isDisabled || config !== 'none'
  const own = tables(endpoints?.filter((url) => !hasServer || url !== itself))
  const top = `${hasServer ? `server = "${itself}"\n` : ''}${config === 'tls' ? 'ca = ["/host/ca.pem"]\n' : ''}`
  return {
    ...(isOn && { '127.0.0.1:9345': `server = "${embedded}"\n[host]\n` }),
    ...((own !== '' || config === 'tls') && { 'r.test': `${top}[host]\n${own}` }),
    ...(tables(wildcard) !== '' && { _default: `${isDisabled ? '' : 'server = ""\n'}${tables(wildcard)}` }),
  }
}

function* policies(): Generator<Policy> {
  for (const endpoints of [undefined, [], [cache], [itself]])
    for (const wildcard of endpoints ? [undefined, [], [cache]] : [[], [cache]])
      for (const config of ['none', 'empty', 'tls'] as const)
        for (const isDisabled of [false, true]) yield { endpoints, wildcard, config, isDisabled }
}

describe('with only the names and the option of K3s, Starling keeps its policy', () => {
  for (const policy of policies()) {
    it(JSON.stringify(policy), async () => {
      const certsDir = await lab.lay({}, k3sDir)
      await startK3s(certsDir, filesOf(policy, true))
      const [original, withEmbedded] = [await tree(certsDir), await route(certsDir)]
      const registries = JSON.stringify({
        mirrors: { 'r.test': policy.endpoints && {}, '*': policy.wildcard && {} },
        configs:
          policy.isDisabled && policy.config !== 'none' && 'r.test' in original ? { 'r.test': {} } : {},
      })
      const settings = policy.isDisabled ? disabled : ''
      const start = async () =>
        assert.deepEqual((await lab.configure(certsDir, registries, settings)).notes, [])
      const stop = () =>
        configureHosts({
          config: lab.configOf(certsDir, settings),
          registries: parseRegistries(registries, 'r.yaml'),
          dockerDir: '/nowhere',
          withoutMirror: true,
        })
      await start()
      assert.deepEqual(await route(certsDir), [mirror, ...withEmbedded])
      await stop()
      assert.deepEqual(await tree(certsDir), original)

      const [control, files] = [await lab.lay({}), filesOf(policy, false)]
      await startK3s(control, files)
      // Without a file, K3s forgets its own policy.
      const expected =
        Object.keys(files).length > 0 ? await route(control) : withEmbedded.filter((url) => url !== embedded)
      await start()
      await startK3s(certsDir, files)
      await start()
      assert.deepEqual(await route(certsDir), [mirror, ...expected])
      await stop()
      assert.deepEqual(
        (await route(certsDir)).filter((url) => url !== mirror),
        expected,
      )

      await startK3s(certsDir, filesOf(policy, true))
      await start()
      assert.deepEqual(await route(certsDir), [mirror, ...withEmbedded])
    })
  }
})

describe("a working line of K3s's hosts.toml", () => {
  async function configured(text: string, configs = '', settings = '') {
    const certsDir = await lab.lay({ 'tls/link.pem': '-> /host/ca.pem', 'tls/client.pem': 'CERT' }, k3sDir)
    await startK3s(certsDir, { 'r.test': text })
    const { read, notes } = await lab.configure(
      certsDir,
      `mirrors: {r.test: }\nconfigs: {${configs}}`,
      settings,
    )
    return { notes, file: await read('r.test'), route: await route(certsDir) }
  }
  const server = `server = "${itself}"\n`

  it('stays if the chart values repeat TLS files that the pod cannot see', async () => {
    const { file, notes } = await configured(
      `${server}ca = ["/host/ca.pem"]\nclient = [["/host/c.pem", "/host/k.pem"]]\n[host]`,
      'r.test: {tls: {ca_file: /host/ca.pem, cert_file: /host/c.pem, key_file: /host/k.pem}}',
    )
    assert.deepEqual([file.ca, file.client, notes], ['/host/ca.pem', [['/host/c.pem', '/host/k.pem']], []])
  })

  it('stays if the chart values name another file, which is missing', async () => {
    const { file, notes } = await configured(
      `${server}ca = ["/host/ca.pem"]\n[host]`,
      'r.test: {tls: {ca_file: /typo.pem}}',
    )
    assert.deepEqual([file.ca, notes.length], ['/host/ca.pem', 1])
  })

  it('stays if a link or a key leads out of certs.d', async () => {
    const { file } = await configured(
      `${server}ca = "../tls/link.pem"\nclient = [["../tls/client.pem", "/host/k.pem"]]\n[host]`,
    )
    assert.deepEqual([file.ca, file.client], ['../tls/link.pem', [['../tls/client.pem', '/host/k.pem']]])
  })

  it('stays, with a warning, if it is a fallback that only Starling disables', async () => {
    const { route, notes } = await configured(server + embeddedTable(), '', disabled)
    assert.deepEqual(route, [mirror, embedded, 'registry'])
    assert.match(notes.join(), /^warning: .*r\.test/)
  })

  it('follows Starling with resolveTags: current if it is the embedded mirror of a blocked registry', async () =>
    assert.deepEqual((await configured(embeddedTable(), '', 'resolveTags: current')).route, [
      mirror,
      embedded,
    ]))
})
