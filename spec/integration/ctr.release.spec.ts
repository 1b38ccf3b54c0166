import { it } from 'node:test'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { skipWithout } from '../support/requirements.ts'
import { assertPlainCtr, registries, startHostsLab } from './docker-lab.ts'
import { outlook, reports } from './private-nodes.ts'

const skip = skipWithout('containerd', 'ctr', 'docker-registry') || skipWithoutNamespaces()

for (const release of skip ? [undefined] : await containerdReleases())
  it(`ctr ${release?.series ?? ''} pulls and pushes with --plain-http on a Kubernetes node`, {
    skip: skip || release?.skip,
  }, async () => {
    await using lab = await startHostsLab('k8s.io', release)
    await assertPlainCtr(lab, 'k8s.io')
  })

it("a running node trusts a CA that is added to the system's bundle", { skip }, async () => {
  await using lab = await startHostsLab('k8s.io')
  const [{ containerd, write }] = lab.hosts
  const node = { containerd, starling: lab.cluster.node(0) }
  const waiting = { timeoutMs: 120_000, intervalMs: 500 }
  // This port needs no credentials.
  const registry = `${registries.company}:5443`
  const name = `${registry}/open/app:1`
  await lab.publish('open/app')
  await containerd.ctr('content', 'fetch', '--skip-verify', name)
  await eventually(() => reports(node, 'PRIVATE_UNVERIFIED', registry), waiting)
  await write('/etc/ssl/certs/ca-certificates.crt', lab.ca)
  await eventually(async () => (await outlook(node, name)) === 'public', waiting)
})
