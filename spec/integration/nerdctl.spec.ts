import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { after, before, describe, it } from 'node:test'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { eventually } from '../support/eventually.ts'
import { skipWithout } from '../support/requirements.ts'
import { testedReleases } from '../support/scope.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { waitHolders } from './containerd-lab.ts'
import { type HostsLab, hubNames, registries, startHostsLab } from './docker-lab.ts'

// Neither Debian nor conda-forge has nerdctl, so these tests run only where it is installed.
const skip = skipWithout('nerdctl', 'docker-registry') || skipWithoutNamespaces()
const { company, plain, selfSigned } = registries
const releases = skip ? [undefined] : (await testedReleases()).filter(({ series }) => series !== '1.6')

for (const release of releases) {
  describe(`nerdctl with containerd ${release?.series ?? ''}, beside a control without Starling`, {
    skip: skip || release?.skip,
  }, () => {
    let lab: HostsLab
    const nerdctl = (index: 0 | 1 | 2, args: readonly string[], input?: string) => {
      const { run, containerd, pathOf } = lab.hosts[index]
      const own = [
        `--address=${containerd.socket}`,
        `--data-root=${pathOf('nerdctl')}`,
        '--namespace=k8s.io',
        '--snapshotter=native',
      ]
      return run('nerdctl', [...own, ...args], input)
    }

    before(async () => {
      lab = await startHostsLab('k8s.io', release)
      for (const { write } of lab.hosts) await write(`/etc/containerd/certs.d/${company}/ca.crt`, lab.ca)
    })
    after(() => lab?.[Symbol.asyncDispose]())

    for (const [round, names] of [['*'], [company, selfSigned, plain]].entries()) {
      describe(`with mirrors for ${names.join(', ')}`, () => {
        const listed = Object.fromEntries(names.map((name) => [name, {}]))
        before(async () => {
          for (const { index, read } of lab.hosts.slice(0, 2)) {
            await writeFile(lab.cluster.node(index).registriesFile, JSON.stringify({ mirrors: listed }))
            const folder = round === 0 ? `${company}:443` : selfSigned
            await eventually(() => read(`/etc/containerd/certs.d/${folder}/hosts.toml`), {
              timeoutMs: 20_000,
            })
          }
        })

        it('logs in only with valid credentials', async () => {
          const login = ['login', '--username', pullSecret.username, '--password-stdin', company]
          for (const index of [2, 0, 1] as const) {
            await assert.rejects(nerdctl(index, login, 'wrong'))
            await nerdctl(index, login, pullSecret.password)
          }
        })

        it("pulls, shares and pushes with a company's CA", async () => {
          const name = `${company}/team/app-${round}:1`
          const { layer, downloads } = await lab.publish(`team/app-${round}`)
          for (const index of [2, 0] as const) await nerdctl(index, ['pull', '--quiet', name])
          await waitHolders(lab.cluster.node(1), layer, ['node-1'])
          await nerdctl(1, ['pull', '--quiet', name])
          assert.equal(downloads(), 2)
          for (const index of [2, 0] as const) {
            await nerdctl(index, ['tag', name, `${company}/copy/${round}-${index}`])
            await nerdctl(index, ['push', '--quiet', `${company}/copy/${round}-${index}`])
          }
        })

        for (const [at, registry] of [plain, selfSigned].entries()) {
          const needsEndpoint = registry === plain && release?.series.startsWith('1.') === true
          it(`keeps --insecure-registry for ${registry}${needsEndpoint ? ', given an HTTP endpoint' : ''}`, async () => {
            if (needsEndpoint) {
              const mirrors = { ...listed, [plain]: { endpoint: [`http://${plain}`] } }
              await writeFile(lab.cluster.node(0).registriesFile, JSON.stringify({ mirrors }))
              const file = `/etc/containerd/certs.d/${plain}/hosts.toml`
              await eventually(async () => (await lab.hosts[0].read(file)).includes('http://'), {
                timeoutMs: 20_000,
              })
            }
            const repository = `team/insecure-${round}-${at}`
            await lab.publish(repository)
            for (const index of [2, 0] as const)
              for (const verb of ['pull', 'push', 'pull']) {
                await nerdctl(index, ['--insecure-registry', verb, '--quiet', `${registry}/${repository}:1`])
                if (index === 0) await lab.hosts[0].waitSecondEntry(registry)
              }
          })
        }
      })
    }

    it('logs in to Docker Hub only with valid credentials', async () => {
      await writeFile(lab.cluster.node(0).registriesFile, 'mirrors: {"*": {}, docker.io: {}}')
      await lab.hosts[0].waitSecondEntry('docker.io')
      const login = ['login', '--username', pullSecret.username, '--password-stdin']
      for (const index of [2, 0] as const) {
        await lab.hosts[index].write('/etc/hosts', `${lab.network.hostAddress} ${hubNames.join(' ')}\n`)
        await lab.hosts[index].write('/etc/ssl/certs/ca-certificates.crt', lab.ca)
        await assert.rejects(nerdctl(index, login, 'wrong'))
        await nerdctl(index, login, pullSecret.password)
      }
    })
  })
}
