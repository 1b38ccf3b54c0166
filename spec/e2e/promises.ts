// The README's promises about a running installation. Each check uses its own images, so it can run alone or after a failed one.

import assert from 'node:assert/strict'
import { mkdtempDisposable } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { sourcePolicy } from '../../lib/mirror/routing/ranking/policy.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { linkBytesPerSecond } from './pod/registry.ts'
import {
  assertCopies,
  type Build,
  duringOutage,
  newBuild,
  push,
  type Scene,
  waitForHolder,
  waitUntilOffered,
} from './scene.ts'

export interface ProductPromise {
  readonly title: string
  /** Runs before the installation. `check` gets its result. */
  prepare?(scene: Scene): Promise<Build>
  check(scene: Scene, prepared?: Build): Promise<void>
}

const withSecret = { hasSecret: true }
/** Longer than the difference between the times at which busy kubelets start a pod. */
const slowPullSeconds = 12

async function pullFromPeer(scene: Scene, name: string): Promise<void> {
  const { pods, publicRegistry, nodes } = scene
  const build = await push(scene, publicRegistry, name)
  await pods.run(nodes[0], build)
  await waitForHolder(scene, nodes[1], build)
  await pods.run(nodes[1], build)
  await assertCopies(publicRegistry, build, 1)
}

export const promises = {
  peer: {
    title: 'a node pulls an image from the peer that has it',
    check: (scene) => pullFromPeer(scene, 'team/shared:1'),
  },

  'one-copy': {
    title: 'a simultaneous pull takes one copy from the registry',
    async check(scene) {
      const { pods, publicRegistry, nodes } = scene
      const sizeBytes = slowPullSeconds * linkBytesPerSecond
      const build = await push(scene, publicRegistry, 'team/rollout:1', sizeBytes)
      await Promise.all(nodes.map((node) => pods.run(node, build)))
      // During a slow pull, one node reads the start of the layer to compare the registry with its peer.
      const sampleBytes = Math.max(sourcePolicy.burstBytes, sizeBytes * sourcePolicy.trialShare)
      await assertCopies(publicRegistry, build, 1, sampleBytes)
    },
  },

  'moved-tag': {
    title: 'a moved tag runs its new build, also on the holder of the old one',
    async check(scene) {
      const { pods, publicRegistry } = scene
      const [holder, other] = scene.nodes
      const old = await push(scene, publicRegistry, 'team/web:main')
      await pods.run(holder, old)
      await waitUntilOffered(scene, other, old)
      const current = await push(scene, publicRegistry, 'team/web:main')
      for (const node of [other, holder]) await pods.run(node, current)
    },
  },

  private: {
    title: 'a private image comes from a peer with its secret, and is refused without it',
    async check(scene) {
      const { pods, privateRegistry } = scene
      const [holder, other] = scene.nodes
      const build = await push(scene, privateRegistry, 'team/private:1')
      await pods.run(holder, build, withSecret)
      await waitForHolder(scene, other, build)
      await pods.refuse(other, build)
      await pods.run(other, build, withSecret)
      await assertCopies(privateRegistry, build, 1)
      await pods.refuse(other, { reference: `${build.reference}@${build.digest}` })
    },
  },

  'public-outage': {
    title: 'a public latest starts in any namespace during an outage',
    async check(scene) {
      const { pods, otherPods, publicRegistry } = scene
      const [holder, other] = scene.nodes
      const build = await push(scene, publicRegistry, 'team/tool:latest')
      await pods.run(holder, build)
      await waitUntilOffered(scene, other, build)
      await duringOutage(publicRegistry, async () => {
        await pods.run(holder, build)
        await otherPods.run(other, build)
      })
    },
  },

  'private-outage': {
    title: 'a private image starts during an outage, only in the namespace that has run it',
    async check(scene) {
      const { pods, otherPods, privateRegistry } = scene
      const [holder, other] = scene.nodes
      const build = await push(scene, privateRegistry, 'team/api:main')
      await pods.run(holder, build, withSecret)
      await waitUntilOffered(scene, other, build)
      await duringOutage(privateRegistry, async () => {
        await pods.run(other, build, withSecret)
        await otherPods.refuse(other, build, withSecret)
      })
    },
  },

  repair: {
    title: 'after a repair, a private image from before the installation starts during an outage',
    async prepare(scene) {
      const build = await push(scene, scene.privateRegistry, 'team/earlier:1')
      await scene.pods.run(scene.nodes[0], build, withSecret)
      return build
    },
    async check(scene, build = assert.fail()) {
      const { cluster, pods, privateRegistry } = scene
      const [holder, other] = scene.nodes
      await cluster.plugin('repair', '--yes', build.reference)
      for (const node of [holder, other]) await pods.refuse(node, build)
      await waitUntilOffered(scene, other, build)
      await duringOutage(privateRegistry, () => pods.run(other, build, withSecret))
    },
  },

  import: {
    title: 'an imported image runs on another node, without a registry or a secret',
    async check(scene) {
      const { cluster, otherPods, privateRegistry } = scene
      const [holder, other] = scene.nodes
      const build = await newBuild(scene, `${privateRegistry.host}/team/imported:dev`)
      await using dir = await mkdtempDisposable(join(tmpdir(), 'starling-e2e-'))
      const archive = join(dir.path, 'image.tar')
      await writeOciArchive(archive, [{ name: build.reference, image: build.image }])
      await cluster.plugin('import', archive, '--copies=1', `--node=${holder}`)
      await otherPods.run(other, build)
    },
  },

  pause: {
    title: 'a pull uses the registry while Starling is paused, and a peer after it resumes',
    async check(scene) {
      const { cluster, pods, publicRegistry, nodes } = scene
      const build = await push(scene, publicRegistry, 'team/paused:1')
      try {
        await cluster.plugin('pause', '--yes')
        for (const node of nodes.slice(0, 2)) await pods.run(node, build)
        await assertCopies(publicRegistry, build, 2)
      } finally {
        // The cleanup needs Starling's pods to remove the test images.
        await cluster.uninterruptible().plugin('resume', '--yes')
      }
      await pullFromPeer(scene, 'team/resumed:1')
    },
  },
} satisfies Record<string, ProductPromise>

export type PromiseName = keyof typeof promises
