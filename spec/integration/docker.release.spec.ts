import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { CheckLine } from '../../lib/base/core/check-line.ts'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import { skipWithoutDocker, startDocker, type TestDocker } from '../support/docker.ts'
import { eventually } from '../support/eventually.ts'
import { codeBlocks } from '../support/manual.ts'
import { projectDir } from '../support/project.ts'
import { skipWithout } from '../support/requirements.ts'
import { starlingBin } from '../support/starling-program.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { waitHolders } from './containerd-lab.ts'
import { assertPlainCtr, type HostsLab, registries, startHostsLab } from './docker-lab.ts'

const skip = (await skipWithoutDocker()) || skipWithout('docker-registry')
const { company, selfSigned, plain, byFlag, inRange } = registries
const settings = {
  'insecure-registries': [plain, selfSigned],
  'registry-mirrors': [`https://${selfSigned}/`],
}

describe('Docker hosts, beside a control without Starling', { skip }, () => {
  const undo = new AsyncDisposableStack()
  const daemons: TestDocker[] = []
  let lab: HostsLab
  const docker = (index: number, ...args: string[]) => (daemons[index] ?? assert.fail()).run(args)
  const starling = (...args: string[]) =>
    lab.hosts[0].run(process.execPath, [starlingBin, ...args, '--config', lab.cluster.node(0).configFile])
  const findings = async () =>
    (JSON.parse(await starling('check', '--output', 'json')) as CheckLine[]).filter(
      ({ verdict }) => verdict !== 'ok',
    )

  async function restartDocker(content: object, ...flags: string[]): Promise<void> {
    const restarts = lab.hosts.map(async ({ index, containerd, pathOf, write }) => {
      await daemons[index]?.[Symbol.asyncDispose]()
      await write('/etc/docker/daemon.json', JSON.stringify(content))
      daemons[index] = undo.use(
        await startDocker({ dir: pathOf('docker'), containerd, network: lab.network, index, flags }),
      )
    })
    await Promise.all(restarts)
  }

  async function waitForFile(folder: string, isPresent = true): Promise<void> {
    for (const { pathOf } of lab.hosts.slice(0, 2)) {
      const file = pathOf(`/etc/containerd/certs.d/${folder}/hosts.toml`)
      await eventually(() => existsSync(file) === isPresent, { what: file, timeoutMs: 20_000 })
    }
  }

  /** The control and the first node download from the registry, and the second node from the first. */
  async function assertShared(registry: string, repository: string): Promise<void> {
    const { layer, downloads } = await lab.publish(repository)
    const name = `${registry}/${repository}:1`
    for (const index of [2, 0]) await docker(index, 'pull', name)
    await waitHolders(lab.cluster.node(1), layer, ['node-1'])
    await docker(1, 'pull', name)
    assert.equal(downloads(), 2)
  }

  async function assertPushes(name: string): Promise<void> {
    for (const { index, write, pathOf } of [lab.hosts[2], lab.hosts[0]]) {
      await write('build/Dockerfile', `FROM ${name}\nCOPY Dockerfile /${index}\n`)
      await docker(index, 'build', '--pull', '--tag', `${name}-${index}`, pathOf('build'))
      await docker(index, 'push', `${name}-${index}`)
    }
  }

  before(async () => {
    lab = undo.use(await startHostsLab('moby'))
    for (const { write } of lab.hosts) await write(`/etc/docker/certs.d/${company}/ca.crt`, lab.ca)
    await restartDocker(settings)
    await waitForFile(company)
    for (const { index, run } of lab.hosts.slice(0, 2)) {
      const command = `starling() { ${process.execPath} ${starlingBin} "$@" --config ${lab.cluster.node(index).configFile}; }`
      await run('sh', [
        '-ec',
        [command, ...codeBlocks('docs/standalone/hosts.md', 'sh', 'Docker')].join('\n'),
      ])
    }
  })
  after(() => undo.disposeAsync())

  it("accept the Dockerfile's build platform without BuildKit", async () => {
    const [from] =
      /^.*?FROM --platform=\S+/s.exec(readFileSync(join(projectDir, 'Dockerfile'), 'utf8')) ?? assert.fail()
    const { index, write, pathOf } = lab.hosts[2]
    await write('classic/Dockerfile', `${from} scratch\nLABEL builder=classic\n`)
    await daemons[index]?.run(['build', pathOf('classic')], undefined, { DOCKER_BUILDKIT: '0' })
    assert.notEqual(await docker(index, 'images', '--all', '--quiet', '--filter=label=builder=classic'), '')
  })

  it("log in with a company's CA, and only with valid credentials", async () => {
    const login = ['login', '--username', pullSecret.username, '--password-stdin', company]
    for (const daemon of daemons) {
      await assert.rejects(daemon.run(login, 'wrong'), /401/)
      await daemon.run(login, pullSecret.password)
    }
  })

  for (const [index, registry] of [plain, selfSigned, company].entries()) {
    it(`pull, share, build on and push the images of ${registry}`, async () => {
      await assertShared(registry, `team/app-${index}`)
      await assertPushes(`${registry}/team/app-${index}:1`)
    })
  }

  it("reach Docker Hub through Docker's mirror", () => assertShared('docker.io', 'library/hub'))

  it('pass starling check without any setting of CRI', async () => {
    // Docker Hub is unreachable, so the check cannot rule out that its open mirror exposes private images.
    assert.deepEqual(
      (await findings()).filter(({ code }) => code !== 'PRIVATE_EXPOSED'),
      [],
    )
  })

  it('refuse a plain HTTP registry that Docker does not list', async () => {
    await lab.publish('team/unlisted')
    for (const index of [2, 0]) await assert.rejects(docker(index, 'pull', `${byFlag}/team/unlisted:1`))
  })

  it('show an image that was spread', async () => {
    const name = `${plain}/team/spread:1`
    await lab.publish('team/spread')
    await docker(0, 'pull', name)
    await waitHolders(lab.cluster.node(1), name, ['node-1'])
    await starling('spread', name, '--authority', join(lab.cluster.trustDir, 'ca'))
    await docker(1, 'create', '--pull=never', '--network=none', name, 'true')
  })

  it('share a built image only until it is pushed to a private repository', async () => {
    const name = `${company}/team/built:1`
    const { write, pathOf } = lab.hosts[0]
    const becomesPullable = (wanted: boolean) =>
      eventually(
        async () => {
          const images = await lab.cluster.node(1).ops<ImageView[]>('images')
          return images.find(({ reference }) => reference === name)?.withoutRegistry?.pullable === wanted
        },
        { timeoutMs: 30_000, intervalMs: 200, what: `pullable is ${wanted}` },
      )
    await docker(1, 'logout', company)
    await write('build/Dockerfile', 'FROM scratch\nCOPY Dockerfile /secret\n')
    await docker(0, 'build', '--tag', name, pathOf('build'))
    await becomesPullable(true)
    await docker(1, 'pull', name)
    // Neither a peer's copy nor the builder's own pull keeps it public.
    await docker(0, 'pull', name)
    await docker(1, 'pull', name)
    await docker(0, 'push', name)
    await becomesPullable(false)
    await assert.rejects(docker(1, 'pull', name))
  })

  it('pull and push with ctr --plain-http', () => assertPlainCtr(lab, 'moby'))

  it("follow the daemon's flags, and drop a setting that was removed", async () => {
    await restartDocker({}, '--insecure-registry', byFlag)
    await waitForFile(byFlag)
    // The registry is in use, so a copy of `_default` replaces its file.
    for (const { read } of lab.hosts.slice(0, 2)) {
      const isSecure = async () =>
        !/skip_verify|http:/.test(await read(`/etc/containerd/certs.d/${plain}/hosts.toml`))
      await eventually(isSecure, { timeoutMs: 20_000 })
    }
    await assertShared(byFlag, 'team/flag')
  })

  it('leave the registries of an insecure range alone, and report that', async () => {
    await restartDocker({ 'insecure-registries': [`${lab.network.hostAddress}/24`] })
    await waitForFile('_default', false)
    await lab.publish('team/range')
    await assertPushes(`${inRange}/team/range:1`)
    const reported = await findings()
    assert.ok(reported.some(({ code, detail }) => code === 'CONFIG_INEFFECTIVE' && detail.includes('/24')))
  })
})
