import assert from 'node:assert/strict'
import { rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ExplainView } from '../../lib/base/core/activity-view.ts'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import type { OutageReadiness } from '../../lib/base/core/outage-readiness.ts'
import { parseReference } from '../../lib/base/core/reference.ts'
import { newestContainerd, releasePath } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { type KubeCluster, registryName, startKubernetes } from '../support/kube/cluster.ts'
import { importImage, nodeImage, nodeReference, sleepingImage } from '../support/kube/images.ts'
import { k3sLayout } from '../support/kube/layouts.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { measure } from '../support/limits.ts'
import { codeBlocks } from '../support/manual.ts'
import { htpasswd, pullSecret, type UpstreamRegistry } from '../support/upstream-registry.ts'
import { drillPods, waiting } from './kubernetes/drill-pods.ts'
import { writeK3sHosts, writeK3sKeys } from './kubernetes/k3s-files.ts'

const programs = await findKubernetes()
const port = 5446
const privateHost = `${registryName}:${port}`
/** Two namespaces run different builds of `api`. No node keeps `large`, as if it exceeded the budget. */
const [api, sidecar, large] = ['api', 'sidecar', 'large'].map(
  (name) => `${privateHost}/team/${name}:main`,
) as [string, string, string]
const web = 'docker.io/team/web:latest'
const local = 'localhost:30500/team/local:1'

describe('an outage drill with registries that fail in other ways than a closed port', {
  skip: 'missing' in programs && programs.missing,
}, () => {
  let cluster: KubeCluster
  let guarded: UpstreamRegistry
  let shell: Shell
  let [home, spare] = [] as unknown as [KubeMachine, KubeMachine]
  const digests = { shop: '', bank: '', sidecar: '', large: '', web: '' }
  const kubectl = (...args: string[]) => cluster.control.kubectl(...args)
  const starling = async (command: string) =>
    JSON.parse(await shell(`kubectl starling ${command} --output json`))
  const { apply, create, remove, statusOf, withDiagnostics, buildOf, run, failsPulls } = drillPods(
    () => cluster,
    (...args) => shell(...args),
  )

  function setSecret(namespace: string, password: string = pullSecret.password) {
    // The kubelet lets a secret with the same content use another namespace's pull.
    const auths = { [privateHost]: { ...pullSecret, password, email: namespace } }
    const stringData = { '.dockerconfigjson': JSON.stringify({ auths }) }
    return apply(namespace, 'Secret', 'pull', { type: 'kubernetes.io/dockerconfigjson', stringData })
  }

  async function push(image: string, seed = ''): Promise<string> {
    const { registry, repository, tag = '' } = parseReference(image)
    const content = await sleepingImage(image + seed, 200_000)
    await (registry === privateHost ? guarded : cluster.registry).store(repository, tag, content)
    return content.root.digest
  }

  /** Ends the sidecar's process with the exit code 0, and waits for its restart. */
  async function restartsSidecar(): Promise<void> {
    const current = () => statusOf('shop', 'meshed', 'initContainerStatuses')
    const { restartCount = 0 } = (await current()) ?? {}
    await home.type('sh', '-c', 'kill $(grep -lzx 86400 /proc/[0-9]*/cmdline | cut -d/ -f3) || true')
    const isBack = async () => {
      const status = await current()
      return status?.state.running !== undefined && status.restartCount > restartCount
    }
    await withDiagnostics(eventually(isBack, { ...waiting, what: 'the sidecar restarts' }))
  }

  /** A node never goes back to an older build, so `spare` must lose its tag first, as after the kubelet's garbage collection. */
  const untagSpare = () => spare.type('ctr', '-n', 'k8s.io', 'images', 'remove', api)

  /** Each namespace starts its own build: one on a node that has neither, and the other on a node that has the older one. */
  async function startsOwnBuilds(): Promise<void> {
    await untagSpare()
    const [shop, bank] = [await run('shop', spare, api), await run('bank', spare, api)]
    assert.deepEqual({ shop, bank }, { shop: digests.shop, bank: digests.bank })
  }

  const problemCodes = async (): Promise<string[][]> =>
    JSON.parse(await shell('kubectl starling status --output json || true')).nodes.map(
      ({ problems }: { problems: { code: string }[] }) => problems.map(({ code }) => code),
    )

  before(async () => {
    if ('missing' in programs) return
    process.env.PATH = releasePath(await newestContainerd())
    cluster = await startKubernetes(programs, 2, k3sLayout)
    ;[home, spare] = cluster.machines as [KubeMachine, KubeMachine]
    await kubectl('taint', 'nodes', '--all', 'node.cloudprovider.kubernetes.io/uninitialized-')
    shell = await openWorkstation(cluster, programs)
    const htpasswdFile = join(cluster.dir, 'htpasswd')
    await writeFile(htpasswdFile, htpasswd)
    guarded = await cluster.startRegistry({
      port,
      htpasswdFile,
      tls: await cluster.issueCertificate('guarded'),
    })
    const { repository, tag = '' } = parseReference(nodeReference)
    await cluster.registry.store(repository, tag, await nodeImage())
    for (const node of cluster.machines) {
      await node.type('sh', '-c', `cat ${cluster.dir}/ca.crt >>/etc/ssl/certs/ca-certificates.crt`)
      await writeK3sKeys(node, cluster.dir)
      await writeK3sHosts(node, { hasEmbeddedMirror: false })
    }
    const exclude = `--set 'keepUsed.exclude={${privateHost}/team/large}'`
    await shell(
      codeBlocks('README.md', 'sh', 'Install')
        .join('')
        .replace(/starling install\b/, `$& ${exclude}`),
    )
    for (const namespace of ['shop', 'bank', 'guest']) {
      await kubectl('create', 'namespace', namespace)
      await setSecret(namespace)
    }
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  it('predicts which images in use can start, and omits none', async (test) => {
    for (const namespace of ['shop', 'bank'] as const) {
      digests[namespace] = await push(api, namespace)
      await create(namespace, 'api', home, api)
      assert.equal(await buildOf(namespace, 'api'), digests[namespace])
    }
    Object.assign(digests, { large: await push(large), web: await push(web) })
    // The shell turns the end of its child into the exit code 0.
    const command = ['/sh', '-c', '/sleep 86400; exit 0']
    const mesh = await sleepingImage(sidecar, 1000, ['sh'])
    await guarded.store('team/sidecar', 'main', mesh)
    digests.sidecar = mesh.root.digest
    const initContainers = [
      { name: 'mesh', image: sidecar, imagePullPolicy: 'Always', restartPolicy: 'Always', command },
    ]
    await importImage([spare], local, await sleepingImage(local))
    await create('shop', 'meshed', home, web, { initContainers })
    await create('shop', 'large', home, large)
    await create('shop', 'local', spare, local, { containers: [{ name: 'app', image: local }] })
    for (const name of ['meshed', 'large', 'local']) await buildOf('shop', name)
    // A newer build that no pod has run must block no namespace on another node.
    await push(api, 'never run')
    await home.type(
      'ctr',
      '-n',
      'k8s.io',
      'images',
      'pull',
      '--user',
      `${pullSecret.username}:${pullSecret.password}`,
      api,
    )
    await withDiagnostics(
      eventually(async () => {
        const { outage }: { outage: OutageReadiness } = await starling(`status --node ${home.name} --cluster`)
        assert.partialDeepStrictEqual(outage, {
          ready: outage.inUse - 1,
          notReady: [{ reference: local, reason: 'loopback' }],
        })
        const images: ImageView[] = await starling('images')
        for (const [name, digest] of Object.entries(digests)) {
          const { kept, withoutRegistry } = images.find((one) => one.digest === digest) ?? {}
          assert.deepEqual(
            [name, kept?.by.length, withoutRegistry?.pullable],
            [name, name === 'large' ? undefined : 2, true],
          )
        }
        return true
      }, waiting),
    )
    test.diagnostic(await shell('kubectl starling status; kubectl starling images'))
  })

  it('starts entitled pods while the storage is broken, and leaves a revoked secret to the registry', async (test) => {
    const repositories = join(cluster.dir, `registry-${port}/storage/docker/registry/v2/repositories`)
    await rename(repositories, `${repositories}.away`)
    await writeFile(repositories, '')
    test.after(() => rm(repositories).then(() => rename(`${repositories}.away`, repositories)))
    await startsOwnBuilds()
    await create('shop', 'behind', spare, api)
    await failsPulls('shop', 'behind', 2)
    await eventually(async () => {
      const status = await shell('kubectl starling status || true')
      assert.match(status, /server error.*a node without the newer build.*shop\/behind/s)
      return true
    }, waiting)
    await remove('shop', 'behind')
    const [unkept] = await Promise.all([run('shop', home, large), create('guest', 'unknown', spare, large)])
    assert.equal(unkept, digests.large)
    await setSecret('bank', 'revoked')
    await create('bank', 'revoked', spare, api)
    await Promise.all([failsPulls('guest', 'unknown', 2), failsPulls('bank', 'revoked', 2)])
    test.diagnostic(
      await shell(`kubectl starling status; kubectl starling explain ${api} --node ${spare.name} || true`),
    )
    await Promise.all([remove('guest', 'unknown'), remove('bank', 'revoked'), setSecret('bank')])
  })

  it('waits once for a registry whose packets are dropped, and restarts a sidecar', async (test) => {
    const rule = `table inet drill { chain out { type filter hook output priority 0; tcp dport { 443, ${port} } drop; }; }`
    for (const node of cluster.machines) await node.type('nft', rule)
    test.after(() => Promise.all(cluster.machines.map((node) => node.type('nft', 'delete table inet drill'))))
    await startsOwnBuilds()
    const pullMs = async (name: string, image: string) => {
      await create('bank', name, spare, image)
      await buildOf('bank', name)
      const events = await kubectl(
        'get',
        'events',
        '-n',
        'bank',
        `--field-selector=involvedObject.name=${name},reason=Pulled`,
      )
      await remove('bank', name)
      const [, amount, unit] = / in ([\d.]+)(m?s) /.exec(events) ?? assert.fail(events)
      return Number(amount) * (unit === 's' ? 1000 : 1)
    }
    await pullMs('first-public', web)
    const [publicMs, privateMs] = [await pullMs('later-public', web), await pullMs('later-private', api)]
    test.diagnostic(`a later public pull: ${publicMs} ms; a later private pull: ${privateMs} ms`)
    measure('a later private pull from a silent registry, beyond a public one (ms)', privateMs - publicMs, {
      atMost: 2000,
    })
    await restartsSidecar()
  })

  it('gives pods that wait together the older build, and names a pod that blocks them', async (test) => {
    await guarded.stop()
    test.after(() => guarded.start())
    await untagSpare()
    await create('guest', 'blocking', spare, api)
    await failsPulls('guest', 'blocking', 1)
    await Promise.all([create('shop', 'together', spare, api), create('bank', 'together', spare, api)])
    await Promise.all([failsPulls('shop', 'together', 1), failsPulls('bank', 'together', 1)])
    const explain = `kubectl starling explain ${api} --node ${spare.name} --output json || true`
    const { outcome, fix }: ExplainView = JSON.parse(await shell(explain))
    assert.deepEqual([outcome, fix?.includes('guest/blocking')], ['fails', true])
    await remove('guest', 'blocking')
    const [shop, bank] = await Promise.all([buildOf('shop', 'together'), buildOf('bank', 'together')])
    assert.equal(shop, digests.shop)
    assert.ok([digests.shop, digests.bank].includes(bank), bank)
    await Promise.all([remove('shop', 'together'), remove('bank', 'together')])
  })

  it('keeps the order of builds if a pull starts as soon as the last one ends', async (test) => {
    await guarded.stop()
    test.after(() => guarded.start())
    const names = ['queued-1', 'queued-2', 'queued-3', 'queued-4']
    for (let round = 0; round < 6; round++) {
      await untagSpare()
      await Promise.all(names.map((name) => create('shop', name, spare, api)))
      for (const name of names) assert.equal(await buildOf('shop', name), digests.shop)
      await Promise.all([create('shop', 'racing', spare, api), create('bank', 'racing', spare, api)])
      // If the newer build arrives first, the node does not go back to the older one.
      const shop = await eventually(async () => {
        const { imageID, state } = (await statusOf('shop', 'racing')) ?? {}
        return imageID?.replace(/.*@/, '') || (state?.waiting?.reason === 'ImagePullBackOff' && 'refused')
      }, waiting)
      assert.ok(shop === digests.shop || shop === 'refused', `round ${round}: ${shop}`)
      await Promise.all([remove('shop', 'racing', ...names), remove('bank', 'racing')])
      assert.equal(await run('bank', spare, api), digests.bank, `round ${round}`)
    }
  })

  it('starts entitled pods despite an expired certificate only while the registry is declared down', async (test) => {
    await guarded.stop()
    await cluster.issueCertificate('guarded', { notAfterMs: Date.now() - 60_000 })
    await guarded.start()
    await untagSpare()
    await Promise.all([create('shop', 'expired', spare, api), create('guest', 'expired', home, sidecar)])
    await failsPulls('shop', 'expired', 2)
    assert.ok((await problemCodes()).flat().includes('PULL_FAILING'))
    test.diagnostic(
      await shell(`kubectl starling status; kubectl starling explain ${api} --node ${spare.name} || true`),
    )
    await assert.rejects(shell(`kubectl starling outage ${registryName}:1`))
    test.diagnostic(await shell(`kubectl starling outage ${privateHost} --for 20m --node ${home.name}`))
    assert.equal(await buildOf('shop', 'expired'), digests.shop)
    await failsPulls('guest', 'expired', 3)
    await Promise.all([remove('shop', 'expired'), remove('guest', 'expired')])
    await startsOwnBuilds()
    await restartsSidecar()
    assert.ok((await problemCodes()).every((codes) => codes.includes('OUTAGE_DECLARED')))

    await shell(`kubectl starling outage ${privateHost} --end --node ${spare.name}`)
    await eventually(async () => !(await problemCodes()).flat().includes('OUTAGE_DECLARED'), waiting)
    await create('bank', 'ended', spare, api)
    await failsPulls('bank', 'ended', 2)
  })

  it('still counts an image that has left with its only node', async () => {
    const { outage: before }: { outage: OutageReadiness } = await starling('status')
    await home.halt()
    await withDiagnostics(
      eventually(async () => {
        const command = `kubectl starling status --node ${spare.name} --output json || true`
        const { outage }: { outage: OutageReadiness } = JSON.parse(await shell(command))
        const reasons = Object.fromEntries(
          outage.notReady.map(({ reference, reason }) => [reference, reason]),
        )
        assert.deepEqual(reasons, { [local]: 'loopback', [large]: 'no-holder' })
        assert.ok(outage.inUse >= before.inUse)
        return true
      }, waiting),
    )
  })
})
