import { it } from 'node:test'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { skipWithout } from '../support/requirements.ts'
import { assertPlainCtr, startHostsLab } from './docker-lab.ts'

const skip = skipWithout('containerd', 'ctr', 'docker-registry') || skipWithoutNamespaces()

for (const release of skip ? [undefined] : await containerdReleases())
  it(`ctr ${release?.series ?? ''} pulls and pushes with --plain-http on a Kubernetes node`, {
    skip: skip || release?.skip,
  }, async () => {
    await using lab = await startHostsLab('k8s.io', release)
    await assertPlainCtr(lab, 'k8s.io')
  })
