import assert from 'node:assert/strict'
import { mkdir, readdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { after, afterEach, before, describe, it } from 'node:test'
import { findOrFetch } from '../support/conda-programs.ts'
import { eventually } from '../support/eventually.ts'
import { installExecutable } from '../support/executable.ts'
import { apiServerValues, inStarling } from '../support/kube/chart.ts'
import { type KubeCluster, registryName, runPod, startKubernetes } from '../support/kube/cluster.ts'
import { nodeImage, sleepingImage } from '../support/kube/images.ts'
import { findKubernetes, type KubePrograms } from '../support/kube/programs.ts'
import { isMeasuring, measure } from '../support/limits.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { runOrFail, runToEnd } from '../support/processes.ts'
import { readPackageFile } from '../support/project.ts'
import { lastVersion, releasedBin, skipWithoutReleased } from '../support/released.ts'

const programs = await findKubernetes()
const kubectl = await findOrFetch('current-kubectl')
const skip =
  ('missing' in programs && programs.missing) ||
  ('missing' in kubectl && kubectl.missing) ||
  skipWithoutReleased()
const waiting = { timeoutMs: 180_000, intervalMs: 1000 }
const nextVersion = '99.0.0'
const imported = `${registryName}/team/imported:1`
/** The default that kubectl's manual suggests. Without a terminal, it cancels each deletion. */
const kuberc = {
  apiVersion: 'kubectl.config.k8s.io/v1beta1',
  kind: 'Preference',
  defaults: [{ command: 'delete', options: [{ name: 'interactive', default: 'true' }] }],
}

describe("the plugin's executable on a PATH with only kubectl and Helm", { skip }, () => {
  let cluster: KubeCluster
  let home: string
  /** The PATH of the executables of this and of a later version, and of the last release's script. */
  let paths: Record<'current' | 'next' | 'released', string>

  /** Runs `kubectl starling`, and returns its standard output. */
  async function plugin(version: keyof typeof paths, args: string | readonly string[], exitCode = 0) {
    const { kubeconfig } = cluster.control
    const env = { PATH: paths[version], HOME: home, TMPDIR: join(home, 'tmp'), KUBECONFIG: kubeconfig }
    // The last release cannot delete with this user's kuberc.
    if (version === 'released') Object.assign(env, { KUBERC: 'off' })
    const words = ['starling', ...(typeof args === 'string' ? args.split(' ') : args)]
    const options = { cwd: home, env, timeoutMs: 400_000 }
    const { code, stdout, stderr } = await runToEnd(join(paths.current, 'kubectl'), words, options)
    assert.equal(code, exitCode, stdout + stderr)
    return stdout
  }
  const install = (version: keyof typeof paths) =>
    plugin(version, ['install', `--node-image=${registryName}/mirror/node:1`, ...apiServerValues(cluster)])
  const onNodes = (script: string) =>
    Promise.all(cluster.machines.map((node) => node.type('sh', '-c', script)))
  const namesOf = (...objects: readonly string[]) =>
    cluster.control.kubectl('get', ...objects, ...inStarling, '-o=name')
  const mirrorEntries = () => onNodes('grep -rs :5002 /etc/containerd/certs.d || true')
  const holdsImport = async () =>
    (await onNodes('ctr -n k8s.io images ls -q')).map((names) => names.includes(imported))

  async function assertRuns(version: string): Promise<void> {
    await plugin('next', 'status --wait 3m')
    for (const { name } of cluster.machines)
      assert.ok((await plugin('next', `version --node ${name}`)).includes(version))
    assert.ok((await mirrorEntries()).every(Boolean))
  }

  async function assertPausesAndResumes(version: keyof typeof paths): Promise<void> {
    await plugin(version, 'pause')
    const agents = await namesOf('pods', '--selector=app.kubernetes.io/name=starling')
    assert.deepEqual([agents, await mirrorEntries()], ['', ['', '']])
    assert.deepEqual(JSON.parse(await plugin(version, 'status -o json', 1)), { paused: true })
    await plugin(version, 'resume')
  }

  before(async () => {
    const tools = { kubectl: Object(kubectl).path, helm: (programs as KubePrograms).helm }
    cluster = await startKubernetes(programs as KubePrograms, 2)
    home = join(cluster.dir, 'home')
    for (const name of ['tmp', '.kube']) await mkdir(join(home, name), { recursive: true })
    await writeFile(join(home, '.kube', 'kuberc'), JSON.stringify(kuberc))
    const current = await installExecutable(join(cluster.dir, 'current'), tools)
    paths = {
      current,
      next: await installExecutable(join(cluster.dir, 'next'), tools, { version: nextVersion }),
      released: [dirname(await releasedBin()), current, dirname(process.execPath), process.env.PATH].join(
        ':',
      ),
    }
    await onNodes(`cp ${join(cluster.dir, 'ca.crt')} /etc/ssl/certs/ca-certificates.crt`)
    await cluster.registry.store('mirror/node', '1', await nodeImage())
  })
  afterEach(async () => assert.deepEqual(await readdir(join(home, 'tmp')), []))
  after(() => cluster?.[Symbol.asyncDispose]())

  it('installs', async () => {
    assert.match(await install('current'), /^Verified that containerd/m)
    assert.equal(await namesOf('daemonsets'), 'daemonset.apps/starling\n')
    await assertRuns(readPackageFile().version)
  })

  it('imports an image that a pod then runs, exports it and removes it', async () => {
    const image = await sleepingImage('imported', 5_000_000)
    await writeOciArchive(join(home, 'in.tar'), [{ name: imported, image }])
    await plugin('current', 'import in.tar')
    await runPod(cluster, 'imported', { image: imported, on: cluster.machines[1] ?? assert.fail() })
    await plugin('current', `export ${imported} --output out.tar`)
    const { stdout } = await runOrFail('tar', ['-tf', join(home, 'out.tar')])
    for (const { digest } of image.layers) assert.ok(stdout.includes(digest.replace(':', '/')), stdout)
    await cluster.control.kubectl('delete', 'pod', 'imported', '--grace-period=1')
    // The kubelet removes the pod's container a little later.
    await eventually(() => plugin('current', `remove ${imported} --yes`), waiting)
    assert.deepEqual(await holdsImport(), [false, false])
  })

  it('pauses and resumes', () => assertPausesAndResumes('current'))

  it('upgrades', async () => {
    await plugin('next', 'install')
    await assertRuns(nextVersion)
  })

  it("purges, with the cluster's keys", async () => {
    await plugin('next', 'uninstall --purge --yes')
    assert.doesNotMatch(await namesOf('secrets,daemonsets'), /starling/)
    assert.deepEqual(await mirrorEntries(), ['', ''])
    assert.deepEqual(await onNodes('ls /var/lib/starling 2>/dev/null || true'), ['', ''])
    await eventually(async () => !(await namesOf('namespaces')).includes('starling'), waiting)
  })

  it("shows the status of the last release, about as fast as that release's script", async (t) => {
    await install('released')
    await assertRuns(lastVersion)
    const seconds = { released: Number.POSITIVE_INFINITY, next: Number.POSITIVE_INFINITY }
    for (let round = 0; round < (isMeasuring ? 10 : 1); round += 1)
      for (const version of ['released', 'next'] as const) {
        const startMs = performance.now()
        assert.match(await plugin(version, 'status'), /node-\d/)
        seconds[version] = Math.min(seconds[version], (performance.now() - startMs) / 1000)
      }
    t.diagnostic(`the fastest status: ${JSON.stringify(seconds)}`)
    measure(
      'status with the executable (s)',
      seconds.next,
      { atMost: seconds.released + 0.3 },
      seconds.released,
    )
  })

  it('pauses and resumes the last release', () => assertPausesAndResumes('next'))

  it('upgrades the last release, and rolls back', async () => {
    await plugin('next', 'install')
    await assertRuns(nextVersion)
    await plugin('next', 'rollback')
    await assertRuns(lastVersion)
  })

  it('uninstalls the last release', async () => {
    await plugin('next', 'uninstall')
    assert.deepEqual([await namesOf('daemonsets'), await mirrorEntries()], ['', ['', '']])
  })
})
