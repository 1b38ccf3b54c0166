import assert from 'node:assert/strict'
import { readlink, realpath } from 'node:fs/promises'
import { it } from 'node:test'
import { registry, skipLab, startLab, waitHolders, wrongBlobs } from '../integration/containerd-lab.ts'
import { builtBin } from '../support/built.ts'
import { loopbackNetwork } from '../support/cluster/network.ts'
import { fetchNode } from '../support/node-versions.ts'
import { buildImage, buildIndex } from '../support/oci-image.ts'
import { findProgram, skipWithout } from '../support/requirements.ts'
import { mayFetch } from '../support/test-cache.ts'

const skip = skipLab || (!mayFetch() && 'Node.js was not fetched')

/** Runs the built package with one command for each of two nodes. Each containerd then pulls from the other node, without the registry. */
async function assertPulls(commands: readonly (readonly [string, ...string[]])[]): Promise<void> {
  await using loopback = loopbackNetwork()
  await using lab = await startLab({
    nodes: 2,
    started: 0,
    bin: await builtBin(),
    network: {
      ...loopback,
      commandFor: (index, file, args) =>
        file === process.execPath ? [...(commands[index] ?? assert.fail()), ...args] : [file, ...args],
    },
  })
  await lab.upstream.stop()
  for (const { starling } of lab.nodes) {
    await starling.start(300_000)
    assert.equal(
      await readlink(`/proc/${starling.pid}/exe`),
      await realpath(commands[starling.index]?.[0] ?? ''),
    )
  }
  await lab.cluster.waitWhole(undefined, 120_000)
  for (const index of [0, 1]) {
    const name = `${registry}/app:${index}`
    const layers = [{ sizeBytes: 2_000_000 }]
    const platforms = ['amd64', 'arm64'].map((architecture) => ({ os: 'linux', architecture }))
    const image = await buildIndex(
      await Promise.all(
        platforms.map(async (platform) => ({
          platform,
          image: await buildImage({ seed: name, layers, platform }),
        })),
      ),
    )
    const { starling, containerd } = lab.node(1 - index)
    await lab.import(index, name, image)
    await waitHolders(starling, name, [lab.node(index).starling.name])
    await containerd.pull(name, '--all-platforms')
    assert.deepEqual(await wrongBlobs(containerd, image), [])
  }
}

it('a node on the oldest supported Node.js and one on the current version pull from each other', {
  skip,
}, async () => {
  await assertPulls([[await fetchNode(process.arch, '26.1.0')], [process.execPath]])
})

const skipEmulation = skipWithout(
  'qemu-aarch64',
  '/usr/aarch64-linux-gnu/lib/libstdc++.so.6',
  '/usr/aarch64-linux-gnu/lib/libatomic.so.1',
)

it('an emulated arm64 node and a native node pull from each other', {
  skip: skip || skipEmulation,
}, async () => {
  const node = await fetchNode('arm64', process.versions.node)
  // The default CPU model has pointer authentication, which is very slow to emulate.
  const flags = ['-cpu', 'cortex-a72', '-L', '/usr/aarch64-linux-gnu']
  await assertPulls([[findProgram('qemu-aarch64') ?? '', ...flags, node], [process.execPath]])
})
