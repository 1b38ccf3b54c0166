import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { mkdir, utimes, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { parse, parseAllDocuments } from 'yaml'
import type { CheckLine } from '../../lib/base/core/check-line.ts'
import { makeAuthorityFiles } from '../../lib/cluster/trust/authority.ts'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { findOrFetch } from '../support/conda-programs.ts'
import { containerdAvailable, containerdVersion, startContainerd } from '../support/containerd.ts'
import { eventually } from '../support/eventually.ts'
import { endBy, runOrFail, runToEnd, startOwned } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import { skipWithout } from '../support/requirements.ts'
import { starlingBin } from '../support/starling-program.ts'
import { tempFolder } from '../support/temp-folder.ts'

const helm = await findOrFetch('helm')
const skip =
  ('missing' in helm && helm.missing) ||
  containerdAvailable() ||
  skipWithoutNamespaces() ||
  skipWithout('unshare', 'nsenter') ||
  // Containerd 1.x reports its config_path, which in this test lies below a temporary directory.
  ((await containerdVersion())[0] < 2 && 'needs containerd 2')
const chart = join(projectDir, 'deploy', 'helm', 'starling')

interface Platform {
  /** Containerd's configuration file on the host. */
  readonly file: string
  /** Its `config_path` after the steps in the preset's comment. Absent if the platform uses no hosts.toml of Starling. */
  readonly certsDir?: string
}

const usual = { file: '/etc/containerd/config.toml', certsDir: '/etc/containerd/certs.d' }
const rancher = (name: string) => {
  const dir = `/var/lib/rancher/${name}/agent/etc/containerd`
  return { file: `${dir}/config.toml`, certsDir: `${dir}/certs.d` }
}
const platforms: Readonly<Record<string, Platform>> = {
  defaults: usual,
  bottlerocket: { file: usual.file },
  eks: usual,
  gke: { file: usual.file },
  k0s: { file: '/etc/k0s/containerd.d/registry.toml', certsDir: '/etc/k0s/containerd.d/certs.d' },
  k3s: rancher('k3s'),
  rke2: rancher('rke2'),
  talos: { file: '/etc/cri/conf.d/cri.toml', certsDir: '/etc/cri/conf.d/hosts' },
}

interface PodSpec {
  readonly volumes: readonly { readonly name: string; readonly hostPath?: { readonly path: string } }[]
  readonly containers: readonly [
    {
      readonly args: readonly string[]
      readonly volumeMounts: readonly { name: string; mountPath: string; readOnly?: boolean }[]
    },
  ]
}

async function render(name: string) {
  const values = name === 'defaults' ? [] : ['--values', join(chart, 'presets', `${name}.yaml`)]
  const given = ['--set', 'image.repository=starling', '--set', 'trust.existingSecret=starling-authority']
  const program = 'path' in helm ? helm.path : 'helm'
  const { stdout } = await runOrFail(program, [
    'template',
    'starling',
    chart,
    '--namespace',
    'starling',
    ...given,
    ...values,
  ])
  const manifests = parseAllDocuments(stdout).map((document) => document.toJS())
  const pod: PodSpec = manifests.find(({ kind }) => kind === 'DaemonSet').spec.template.spec
  const files: Record<string, string> = manifests.find(({ stringData }) => stringData).stringData
  const config: { bootstrap: [string]; public?: object; store: { socket: string; contentPath: string } } =
    parse(files['config.yaml'] ?? '')
  return { name, pod, files, config }
}

async function writeFiles(dir: string, files: Readonly<Record<string, string>>): Promise<void> {
  await mkdir(dir, { recursive: true })
  for (const [name, text] of Object.entries(files)) await writeFile(join(dir, name), text, { mode: 0o600 })
}

/** A shell script that hides this machine's directories, mounts the pod's volumes and runs its arguments. */
function mountScript(
  { volumes, containers }: PodSpec,
  sourceOf: (volume: PodSpec['volumes'][number]) => string,
): string {
  const mounts = containers[0].volumeMounts.toSorted((a, b) => a.mountPath.length - b.mountPath.length)
  return [
    'set -e',
    'for dir in /etc /run /var/lib; do mount -t tmpfs none $dir; done',
    'printf "%s\\n" "$HOSTS" > /etc/hosts',
    ...mounts.map(({ name, mountPath }) => {
      const source = sourceOf(volumes.find((volume) => volume.name === name) ?? assert.fail(name))
      return `mkdir -p '${source}' '${mountPath}'; mount --bind '${source}' '${mountPath}'`
    }),
    ...mounts.flatMap(({ mountPath, readOnly }) =>
      readOnly ? `mount -o remount,bind,ro '${mountPath}'` : [],
    ),
    'exec "$@"',
  ].join('\n')
}

describe('starling check in the pod of each preset', { skip, concurrency: 2 }, () => {
  const undo = new AsyncDisposableStack()
  const checks = new Map<string, () => ReturnType<typeof runToEnd>>()
  after(() => undo.disposeAsync())

  // The pods form one cluster for each p2p port and value of `public`.
  before(async () => {
    const dir = undo.use(await tempFolder('pre')).path
    const rendered = await Promise.all(Object.keys(platforms).map(render))
    const network = undo.use(await namespaceNetwork(rendered.length))
    const validity = { notBeforeMs: Date.now() - 600_000, notAfterMs: Date.now() + 3650 * 86_400_000 }
    const authority = await makeAuthorityFiles(validity)
    for (const [index, { name, pod, files, config }] of rendered.entries()) {
      const { file, certsDir = '/elsewhere' } = platforms[name] ?? assert.fail(name)
      const host = join(dir, name, 'host')
      // A pod's test pull must find its hosts.toml, and its listener.
      const containerd = await startContainerd({
        dir: join(dir, name, 'cd'),
        cri: { certsDir: join(host, certsDir) },
        inside: (program, args) => network.commandFor(index, program, args),
      })
      undo.defer(() => containerd.kill())
      const toml = `version = 3\n[plugins."io.containerd.cri.v1.images".registry]\nconfig_path = "${certsDir}"\n`
      await writeFiles(join(host, dirname(file)), { [basename(file)]: toml })
      // The file must be older than containerd's start.
      await utimes(join(host, file), 1, 1)
      await writeFiles(join(dir, name, 'config'), files)
      await writeFiles(join(dir, name, 'authority'), authority)
      const script = mountScript(pod, ({ name: volume, hostPath }) => {
        if (hostPath === undefined) return join(dir, name, volume)
        if (hostPath.path === dirname(config.store.socket)) return dirname(containerd.socket)
        return hostPath.path === config.store.contentPath ? containerd.contentPath : join(host, hostPath.path)
      })
      const [service] = config.bootstrap
      const hosts = rendered.flatMap((other, at) =>
        other.config.bootstrap[0] === service && isDeepStrictEqual(other.config.public, config.public)
          ? `${network.addressOf(at)} ${service.split(':')[0]}`
          : [],
      )
      const env = {
        PATH: process.env.PATH,
        KUBERNETES_SERVICE_HOST: network.hostAddress,
        NODE_NAME: name,
        NODE_IP: network.addressOf(index),
        HOSTS: hosts.join('\n'),
        RESOLV_MULTI: 'on',
      }
      const command = [
        '--mount',
        'sh',
        '-c',
        script,
        'sh',
        process.execPath,
        starlingBin,
        ...pod.containers[0].args,
      ]
      const [program, ...args] = network.commandFor(index, 'unshare', command)
      const agent = startOwned(program, args, { env, stdio: ['ignore', 'ignore', 'inherit'] })
      undo.defer(() => endBy(agent, 'SIGKILL'))
      const exec = ['--target', String(agent.pid), '--mount', '--net', process.execPath, starlingBin]
      checks.set(name, () => runToEnd('nsenter', [...exec, 'check', '--output', 'json'], { env }))
    }
  })

  it('covers every preset', () => {
    const presets = readdirSync(join(chart, 'presets')).map((file) => basename(file, '.yaml'))
    assert.deepEqual(Object.keys(platforms).sort(), ['defaults', ...presets].sort())
  })

  for (const name of Object.keys(platforms)) {
    it(`passes with ${name}`, async () => {
      const passes = async () => {
        const { code, stdout } = (await checks.get(name)?.()) ?? assert.fail(name)
        const findings = (JSON.parse(stdout) as CheckLine[]).filter(({ verdict }) => verdict !== 'ok')
        // The pods reach no registry, and a platform without hosts.toml uses the plain listener.
        const expected = ['PRIVATE_UNVERIFIED', ...(platforms[name]?.certsDir ? [] : ['PRIVATE_NOT_SERVED'])]
        assert.deepEqual(
          [code, [...new Set(findings.map((line) => line.code))]],
          [0, expected],
          JSON.stringify(findings),
        )
        return true
      }
      await eventually(passes, { timeoutMs: 60_000, intervalMs: 1000 })
    })
  }
})
