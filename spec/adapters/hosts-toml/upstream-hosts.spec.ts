import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { upstreamHosts } from '../../../lib/adapters/hosts-toml/upstream-hosts.ts'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const mirror = 'https://127.0.0.1:6443'
const plain = 'registry: {plainListen: "127.0.0.1:5004"}'
const disabled = 'disable-default-registry-endpoint: true'

interface Node {
  /** The value of r.test under `mirrors`. */
  readonly entry?: string
  readonly configs?: string
  readonly config?: string
  readonly hostsToml?: string
  readonly configToml?: string
  readonly configName?: string
}

async function hostsOf({ entry = '', configs = '', config = '', hostsToml, configToml, configName }: Node) {
  await using folder = await tempFolder('hosts')
  const certsDir = join(folder.path, 'certs.d')
  await mkdir(join(certsDir, 'r.test'), { recursive: true })
  if (hostsToml !== undefined) await writeFile(join(certsDir, 'r.test', 'hosts.toml'), hostsToml)
  if (configToml !== undefined) await writeFile(join(folder.path, configName ?? 'config.toml'), configToml)
  const parsed = parseConfig(`certsDir: ${certsDir}\n${config}`, 'c.yaml', { hostname: 'h' })
  const plan = parseRegistries(`mirrors: {r.test: ${entry}}\nconfigs: {${configs}}`, 'r.yaml')
  return await upstreamHosts(parsed, plan, 'r.test')
}

describe("containerd's upstream hosts", () => {
  const cases: readonly [string, Node, string[] | undefined][] = [
    ['are unknown without a hosts.toml', {}, undefined],
    ['are unknown with an invalid hosts.toml', { hostsToml: 'server = ' }, undefined],
    [
      'are unknown if the only endpoint is the mirror',
      { entry: '{endpoint: ["http://127.0.0.1:5004"]}', config: plain },
      undefined,
    ],
    [
      'are unknown if a TLS setting keeps the default endpoint',
      { configs: 'r.test: {tls: {insecure_skip_verify: true}}', config: disabled },
      undefined,
    ],
    ['are the listed endpoints, without the default one', { entry: '{endpoint: [e]}' }, ['https://e/v2']],
    [
      'include the registry if it is listed',
      { entry: '{endpoint: [e, "https://r.test"]}' },
      ['https://e/v2', 'https://r.test/v2'],
    ],
    [
      'are unknown without a hosts.toml, even if the default endpoint is disabled',
      { config: disabled },
      undefined,
    ],
    ['are none if hosts.toml lists only the mirror', { hostsToml: `server = "${mirror}"` }, []],
    [
      'are unknown if the registry only resolves tags',
      { hostsToml: `capabilities = ["resolve"]\n[host."${mirror}"]` },
      undefined,
    ],
    [
      'end with the registry if hosts.toml has no server',
      { hostsToml: `[host."${mirror}"]` },
      ['https://r.test/v2'],
    ],
    [
      'follow a hosts.toml that does not list the mirror',
      { hostsToml: 'server = "s.test"', entry: '{endpoint: [e]}' },
      ['https://s.test/v2'],
    ],
    [
      'exclude every spelling of the mirror, and hosts that cannot pull',
      {
        config: plain,
        hostsToml: `server = "${mirror}/last"\n[host."127.0.0.1:6443"]\n[host."http://localhost:5004"]\n[host."c.test"]\n[host."d.test"]\ncapabilities = ["resolve"]`,
      },
      ['https://c.test/v2'],
    ],
  ]
  for (const [what, node, expected] of cases)
    it(what, async () =>
      assert.deepEqual(
        (await hostsOf(node))?.map(({ url }) => url),
        expected,
      ),
    )

  it('have their CA files relative to hosts.toml', async () => {
    const [host] = (await hostsOf({ hostsToml: 'ca = "ca.crt"' })) ?? []
    assert.match(host?.ca?.[0] ?? '', /^\/.*\/certs\.d\/r\.test\/ca\.crt$/)
  })

  it("have the node's credentials from hosts.toml, registries.yaml or containerd's own file, as Talos names it too", async () => {
    const hostsToml = '[host."e.test"]\n'
    for (const node of [
      { hostsToml: `${hostsToml}header = {authorization = "Basic eDp5"}` },
      { hostsToml, configs: 'e.test: {auth: {username: x, password: y}}' },
      ...['config.toml', 'cri.toml'].map((configName) => ({
        hostsToml,
        configName,
        configToml: `[plugins.'io.containerd.cri.v1.images'.registry.configs."e.test".auth]\nusername = "x"`,
      })),
    ])
      assert.deepEqual(
        (await hostsOf(node))?.map(({ hasCredentials }) => hasCredentials),
        [true, false],
      )
  })
})
