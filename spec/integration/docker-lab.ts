import assert from 'node:assert/strict'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { secondEntryHeader } from '../../lib/base/core/mirror-header.ts'
import { makeForeignCertificate } from '../cluster/trust/foreign-pki.ts'
import { namespaceNetwork } from '../support/cluster/namespaces.ts'
import { createCluster } from '../support/cluster.ts'
import { startContainerd, type TestContainerd } from '../support/containerd.ts'
import type { ContainerdRelease } from '../support/containerd-release.ts'
import { withOwnFiles } from '../support/docker.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings, managedHosts } from '../support/installed.ts'
import { buildImage } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { htpasswd, startUpstreamRegistry } from '../support/upstream-registry.ts'

/** The registries of the lab, which share one storage. Only `company` requires credentials. */
export const registries = {
  company: 'company.test',
  selfSigned: 'self-signed.test:5443',
  plain: 'plain.test:5000',
  byFlag: 'flag.test:5000',
  inRange: 'range.test:5000',
  byCtr: 'ctr.test:5000',
} as const

/** The certificate of `company` also has these names, so a host's `/etc/hosts` can make it Docker Hub. */
export const hubNames = ['registry-1.docker.io', 'index.docker.io']

const certsDir = '/etc/containerd/certs.d'

/** Three hosts with their own network, `/etc` and containerd. Two run Starling with the installer's settings, and the third is the control. */
export async function startHostsLab(namespace: string, release?: ContainerdRelease) {
  await using undo = new AsyncDisposableStack()
  const dir = undo.use(await tempFolder('hl')).path
  const rootOf = (index: number) => join(dir, `host-${index}`)
  const network = withOwnFiles(undo.use(await namespaceNetwork(3)), rootOf)
  const address = network.hostAddress
  const { tls, ca } = await writeCertificate(dir, address)
  const htpasswdFile = join(dir, 'htpasswd')
  await writeFile(htpasswdFile, htpasswd)
  const start = async (port: number, more = {}) =>
    undo.use(
      await startUpstreamRegistry({
        dir: join(dir, `up-${port}`),
        storageDir: join(dir, 'storage'),
        address,
        port,
        ...more,
      }),
    )
  const upstreams = [
    await start(443, { tls, htpasswdFile }),
    await start(5443, { tls }),
    await start(5000),
  ] as const

  async function startHost(index: number) {
    const inside = network.commandFor.bind(network, index)
    const pathOf = (path: string) => join(rootOf(index), path)
    const write = async (path: string, text: string) => {
      await mkdir(dirname(pathOf(path)), { recursive: true })
      await writeFile(pathOf(path), text)
    }
    const names = Object.values(registries).map((name) => name.split(':')[0])
    await write('/etc/hosts', `127.0.0.1 localhost\n${address} ${names.join(' ')}\n`)
    const containerd: TestContainerd = await startContainerd({
      dir: pathOf('cd'),
      inside,
      cri: { certsDir },
      env: { NO_PROXY: '*', no_proxy: '*' },
      ...(release && { release }),
    })
    undo.defer(() => containerd.kill())
    const run = async (program: string, args: readonly string[], input = '') => {
      const [file, ...words] = inside(program, args)
      return (await runOrFail(file, words, { input, env: { PATH: process.env.PATH, HOME: rootOf(index) } }))
        .stdout
    }
    const read = (path: string) => readFile(pathOf(path), 'utf8')
    const waitSecondEntry = (registry: string) =>
      eventually(async () => (await read(`${certsDir}/${registry}/hosts.toml`)).includes(secondEntryHeader), {
        timeoutMs: 60_000,
        intervalMs: 200,
      })
    return { index, containerd, pathOf, write, read, run, waitSecondEntry }
  }

  const hosts = await Promise.all([startHost(0), startHost(1), startHost(2)])
  const cluster = undo.use(
    await createCluster({
      nodes: 2,
      dir,
      network,
      mirrors: ['*'],
      store: ({ index }) => ({
        type: 'containerd',
        socket: hosts[index]?.containerd.socket,
        namespaces: [namespace],
      }),
      configure: (config, place) => ({
        ...config,
        certsDir,
        ...installedSettings,
        // With generated certificates, hosts.toml names their copies by relative paths.
        trust: { authority: join(place.dir, '..', 'trust', 'ca') },
        ...managedHosts,
        // Its exception for namespaces needs Kubernetes.
        public: undefined,
      }),
    }),
  )
  const cleanup = undo.move()
  return {
    network,
    cluster,
    hosts,
    /** The PEM of the company's CA. */
    ca,
    /** Stores a new image as `repository:1` in every registry. */
    async publish(repository: string, seed = repository) {
      const image = await buildImage({ seed, layers: [{ sizeBytes: 100_000, gzip: true }] })
      await upstreams[0].store(repository, '1', image)
      const layer = image.layers[0]?.digest ?? ''
      const downloads = () =>
        upstreams
          .flatMap((upstream) => upstream.requests())
          .filter(({ method, path, status }) => method === 'GET' && status < 300 && path.includes(layer))
          .length
      return { digest: image.root.digest, layer, downloads }
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}

export type HostsLab = Awaited<ReturnType<typeof startHostsLab>>

/** Pulls and pushes with `ctr --plain-http`: first through `_default`, and after the tag has moved through the registry's copy of it. */
export async function assertPlainCtr({ hosts, publish }: HostsLab, namespace: string): Promise<void> {
  const name = `${registries.byCtr}/team/ctr:1`
  const flags = ['--hosts-dir', certsDir, '--plain-http']
  for (const build of ['first', 'second']) {
    const { digest } = await publish('team/ctr', build)
    for (const { index, containerd } of [hosts[2], hosts[0]]) {
      const images = (...args: string[]) => containerd.ctr('--namespace', namespace, 'images', ...args)
      await images('pull', ...flags, '--snapshotter', 'native', name)
      assert.ok(
        (await images('ls', `name=="${name}"`)).includes(digest),
        `host ${index} has the ${build} build`,
      )
      await images('push', ...flags, `${name}-${build}-${index}`, name)
    }
    await hosts[0].waitSecondEntry(registries.byCtr)
  }
}

async function writeCertificate(dir: string, address: string) {
  const issuer = await makeForeignCertificate({ name: 'company', ca: {} })
  const dns = [registries.company, ...hubNames]
  const serving = await makeForeignCertificate({ name: registries.company, issuer, dns, ips: [address] })
  const tls = { certFile: join(dir, 'tls.crt'), keyFile: join(dir, 'tls.key') }
  await writeFile(tls.certFile, serving.certPem)
  await writeFile(tls.keyFile, serving.keyPem, { mode: 0o600 })
  return { tls, ca: issuer.certPem }
}
