import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { type KubeCluster, refusePod, registryName, startKubernetes } from '../support/kube/cluster.ts'
import { importImage, nodeImage, nodeReference, sleepingImage } from '../support/kube/images.ts'
import { standardLayout } from '../support/kube/layouts.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { withProvider } from './kubernetes/credential-provider.ts'
import { type LoginRegistry, type RepositoryRules, secrets, startLoginRegistry } from './login-registry.ts'

const programs = await findKubernetes()
const releases = (await containerdReleases()).filter(({ skip }) => skip === false)
const waiting = { timeoutMs: 180_000, intervalMs: 1000 }
const port = 5446
const host = `${registryName}:${port}`
/** Its hosts.toml ends with a web site, as Kubespray and MicroK8s write it for Docker Hub. */
const hubHost = `${registryName}:${port + 1}`
const hubHosts = `server = "https://${host}/site"\n[host."https://${hubHost}"]\ncapabilities = ["pull", "resolve"]\n`
const bearer = { scheme: 'Bearer', refusal: 401 } as const
const allSecrets = {
  ...secrets,
  'expired-2': { ...secrets.expired, password: 'older' },
  'foreign-2': { ...secrets.foreign, email: 'another' },
}
type SecretName = keyof typeof allSecrets

for (const { series, binDir } of releases.filter((one) => one.series === '1.7' || one === releases.at(-1)))
  describe(`a kubelet that tries several credentials in turn, with containerd ${series}`, {
    skip: 'missing' in programs && programs.missing,
  }, () => {
    const undo = new AsyncDisposableStack()
    let cluster: KubeCluster
    let front: LoginRegistry
    let hub: LoginRegistry
    let shell: Shell
    let podCount = 0

    const apply = (kind: string, name: string, rest: object) =>
      cluster.control.apply(JSON.stringify({ apiVersion: 'v1', kind, metadata: { name }, ...rest }))

    const imageOf = (repository: string) =>
      `${repository.startsWith('hub/') ? hubHost : host}/${repository}:1`

    /** Resolves to the build that a new pod runs, and the number of its failed pulls. */
    async function run(node: number, repository: string, ...names: SecretName[]) {
      const name = `pod-${podCount++}`
      const spec = {
        nodeName: cluster.machines[node]?.name,
        hostNetwork: true,
        terminationGracePeriodSeconds: 0,
        imagePullSecrets: names.map((secret) => ({ name: secret })),
        containers: [{ name: 'app', image: imageOf(repository), imagePullPolicy: 'Always' }],
      }
      await apply('Pod', name, { spec })
      const { get } = cluster.control
      const imageId = await eventually(
        async () => {
          const { status } = await get<{ status: { containerStatuses?: { imageID: string }[] } }>(
            `namespaces/default/pods/${name}`,
          )
          return status.containerStatuses?.[0]?.imageID || undefined
        },
        { ...waiting, what: `${name} of ${repository} starts` },
      )
      const { items } = await get<{ items: { message: string; count: number }[] }>(
        `namespaces/default/events?fieldSelector=involvedObject.name=${name},reason=Failed`,
      )
      const failed = items.filter(({ message }) => message.startsWith('Failed to pull'))
      return {
        build: imageId.replace(/.*@/, ''),
        backOffs: failed.reduce((sum, { count }) => sum + count, 0),
      }
    }

    async function push(repository: string, seed: string): Promise<string> {
      const image = await sleepingImage(`${repository} ${seed}`)
      for (const registry of [front, hub]) registry.push(repository, image)
      return image.root.digest
    }

    /** Waits until the second node knows why a build can start without its registry. */
    async function isListed(build: string, reason: string): Promise<void> {
      await eventually(
        async () => {
          const images: ImageView[] = JSON.parse(
            await shell(`kubectl starling images --node ${cluster.machines[1]?.name} --output json`),
          )
          return images.find(({ digest }) => digest === build)?.withoutRegistry?.reason.startsWith(reason)
        },
        { ...waiting, intervalMs: 3000 },
      )
    }

    /** The cluster holds an old build that any pod may pull. The tag then moves, and the repository gets these rules. */
    async function moved(repository: string, rules: RepositoryRules) {
      front.rules.set(repository, {
        ...bearer,
        admits: repository.startsWith('listed/') ? 'valid' : 'anyone',
      })
      const old = await push(repository, 'old')
      await run(0, repository, 'valid')
      await isListed(old, 'public')
      front.rules.set(repository, rules)
      return { old, current: await push(repository, 'new') }
    }

    before(async () => {
      if ('missing' in programs) return
      const dir = undo.use(await tempFolder('provider')).path
      const kubelet = await withProvider(programs.kubelet, dir, `${host}/listed/provided`)
      cluster = undo.use(await startKubernetes({ ...programs, kubelet }, 2, { ...standardLayout, binDir }))
      shell = await openWorkstation(cluster, programs)
      const address = cluster.registry.host.replace(/:\d+$/, '')
      const tls = await cluster.issueCertificate('login')
      front = undo.use(await startLoginRegistry(tls, address, port))
      hub = undo.use(await startLoginRegistry(tls, address, port + 1))
      const write = 'mkdir -p "$0" && printf %s "$1" >"$0/hosts.toml"'
      for (const node of cluster.machines)
        await node.type('sh', '-c', write, `${standardLayout.configDir}/certs.d/${hubHost}`, hubHosts)
      await importImage(cluster.machines, nodeReference, await nodeImage())
      for (const node of cluster.machines)
        await node.type('sh', '-c', 'cat "$SSL_CERT_FILE" >>/etc/ssl/certs/ca-certificates.crt')
      await shell(`kubectl starling install --yes --set 'public.repositories={${host}/listed}'`)
      for (const [name, login] of Object.entries(allSecrets)) {
        const stringData = {
          '.dockerconfigjson': JSON.stringify({ auths: { [host]: login, [hubHost]: login } }),
        }
        await apply('Secret', name, { type: 'kubernetes.io/dockerconfigjson', stringData })
      }
      // The registry gets its own hosts.toml, with the second entry, once it is in use.
      await moved('open/first', { ...bearer, admits: 'anyone' })
    })
    after(() => undo.disposeAsync())

    it("pods whose last secret is valid start the registry's build without a back-off", async () => {
      for (const [repository, how] of [
        ['listed/basic', { scheme: 'Basic', refusal: 403 }],
        ['listed/hidden', { scheme: 'Bearer', refusal: 404, latencyMs: 300 }],
        ['once-public/app', bearer],
      ] as const) {
        const { current } = await moved(repository, { ...how, admits: 'valid' })
        const pods = [0, 1, 1].map((node) => run(node, repository, 'expired', 'foreign', 'valid'))
        assert.deepEqual(await Promise.all(pods), Array(3).fill({ build: current, backOffs: 0 }), repository)
      }
    })

    it("the node's credential provider gets its turn after the pod's expired secret", async () => {
      const { current } = await moved('listed/provided', { ...bearer, admits: 'valid' })
      assert.deepEqual(await run(1, 'listed/provided', 'expired'), { build: current, backOffs: 0 })
    })

    it('pods wait at most one back-off if the registry refuses everyone, and follow it after its recovery', async () => {
      const { old, current } = await moved('listed/broken', { ...bearer, admits: 'none' })
      const pods = await Promise.all([
        run(0, 'listed/broken'),
        ...[1, 1].map((node) => run(node, 'listed/broken', 'expired', 'valid')),
        run(1, 'listed/broken', 'valid'),
      ])
      for (const { build, backOffs } of pods)
        assert.deepEqual([build, backOffs <= 1], [old, true], `${backOffs}`)
      front.rules.set('listed/broken', { ...bearer, admits: 'valid' })
      assert.deepEqual(await run(1, 'listed/broken', 'expired', 'valid'), { build: current, backOffs: 0 })
    })

    it("a pod that starts when another's retry is due still tries all of its secrets", async () => {
      const { current } = await moved('listed/mixed', { ...bearer, admits: 'valid' })
      const anonymous = run(1, 'listed/mixed')
      await elapse(10_000, "the kubelet's back-off")
      assert.deepEqual(await run(1, 'listed/mixed', 'expired', 'valid'), { build: current, backOffs: 0 })
      await anonymous
    })

    /** Runs a private image, and waits until its namespace may start it in an outage. */
    async function hasRun(repository: string, ...names: SecretName[]): Promise<string> {
      for (const registry of [front, hub]) registry.rules.set(repository, { ...bearer, admits: 'valid' })
      const build = await push(repository, 'only')
      await run(0, repository, ...names)
      await isListed(build, 'namespaces')
      return build
    }

    it("four refused secrets cost Starling's checks once", async (test) => {
      async function requestsFor(...names: SecretName[]): Promise<number> {
        const repository = `team/secrets-${names.length}`
        const build = await hasRun(repository, ...names)
        front.rules.set(repository, { ...bearer, admits: 'valid', latencyMs: 300 })
        // The other node requests the image for its kept copy at any time. It is a witness only after a request of the pulling node.
        const requests = () => front.countOwnRequests(repository, cluster.machines[0]?.address)
        const known = requests()
        assert.deepEqual(await run(0, repository, ...names), { build, backOffs: 0 })
        await elapse(3000, "the end of Starling's checks")
        return requests() - known
      }
      const two = await requestsFor('expired', 'valid')
      const five = await requestsFor('expired', 'foreign', 'expired-2', 'foreign-2', 'valid')
      test.diagnostic(`${two} requests with two secrets, and ${five} with five`)
      assert.ok(five > 0 && five <= two, `${five} with five secrets, and ${two} with two`)
    })

    it('a private image starts if its registry responds 503 and a web site follows it, but not after a refusal', async () => {
      const build = await hasRun('hub/app', 'valid')
      for (const [failsAt, latencyMs] of [
        ['challenge', 0],
        ['challenge', 1200],
        ['token', 0],
        ['content', 0],
      ] as const) {
        hub.rules.set('hub/app', { ...bearer, admits: 'valid', failsAt, latencyMs })
        const pods = await Promise.all([0, 1].map((node) => run(node, 'hub/app', 'valid')))
        assert.deepEqual(pods, Array(2).fill({ build, backOffs: 0 }), `${failsAt} ${latencyMs}`)
      }
      for (const refusal of [401, 403, 404]) {
        hub.rules.set('hub/app', { ...bearer, admits: 'none', refusal })
        const image = imageOf('hub/app')
        const spec = {
          imagePullSecrets: [{ name: 'valid' }],
          containers: [{ name: 'app', image, imagePullPolicy: 'Always' }],
        }
        await refusePod(cluster, `refused-${refusal}`, {
          image,
          on: cluster.machines[1] ?? assert.fail(),
          spec,
        })
      }
    })
  })
