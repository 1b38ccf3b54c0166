import assert from 'node:assert/strict'
import { appendFile, readFile, writeFile } from 'node:fs/promises'
import { after, before, describe, it } from 'node:test'
import type { PeerView } from '../../lib/base/core/ops-view.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { measure } from '../support/limits.ts'
import { buildImage, buildIndex, hostPlatform } from '../support/oci-image.ts'
import { beyondGate } from '../support/scope.ts'
import {
  discardDownload,
  holdersOf,
  ingestedBytes,
  type Lab,
  registry,
  skipLab,
  startLab,
} from './containerd-lab.ts'
import {
  assertRoles,
  flightsOf,
  leaderOf,
  mib,
  newImage,
  outcome,
  rightEverywhere,
  sentByUpstream,
  sharedCopies,
  sizeOf,
} from './flights-lab.ts'

describe('a new image that several nodes pull concurrently', { skip: skipLab }, () => {
  let lab: Lab
  before(async () => {
    lab = await startLab({ nodes: 4, bytesPerSecond: 10 * mib, cri: true })
    // The first pull of a process is slow.
    const { name } = await newImage(lab, 1000)
    await Promise.all(lab.nodes.map(({ containerd }) => containerd.pull(name)))
  })
  after(() => lab?.[Symbol.asyncDispose]())

  it('is shared, arrives intact, and appears as a flight in status', async () => {
    const { name, image, big } = await newImage(lab, 12 * mib)
    const pulls = lab.nodes.map(({ containerd }) => outcome(containerd.pull(name)))
    const tree = await eventually(
      async () => {
        const flights = (await Promise.all(lab.nodes.map(flightsOf))).flat()
        return flights.find(({ digest, role, participants, tree }) => {
          const isTree = tree.some(({ leads }) => leads) && tree.some(({ parent }) => parent !== null)
          return digest === big && role === 'steward' && participants === lab.nodes.length && isTree
        })
      },
      { what: 'a steward reports the leader and all followers', timeoutMs: 20_000 },
    )
    assert.equal(tree.leader, tree.tree.find(({ leads }) => leads)?.node)
    const steward = lab.nodes.find(({ starling }) => starling.name === tree.steward)
    assert.ok(steward)
    await eventually(
      async () => {
        const peers = await steward.starling.ops<readonly PeerView[]>('peers')
        return peers.some(({ flights }) =>
          flights?.some(({ digest, role }) => digest === big && role === 'follow'),
        )
      },
      { what: 'the steward lists a follower among its peers' },
    )
    assert.deepEqual([...new Set(await Promise.all(pulls))], ['pulled'])
    await rightEverywhere(lab.nodes, image)
    const size = sizeOf(image)
    measure('copies with a rollout', sharedCopies(lab, size), { atMost: 1.3 })
    for (const node of lab.nodes)
      await eventually(async () => (await flightsOf(node)).every(({ role }) => role === 'steward'), {
        what: `${node.starling.name} has no part in a flight any more`,
        timeoutMs: 20_000,
      })
  })

  it('is also shared when all nodes pull through CRI', async () => {
    const { name, image } = await newImage(lab, 8 * mib)
    const ids = await assertRoles(lab, image.layers, () =>
      Promise.all(
        lab.nodes.map(async ({ containerd }) => {
          using cri = openCri(containerd.socket)
          return await cri.pull(name)
        }),
      ),
    )
    assert.equal(new Set(ids).size, 1)
    await rightEverywhere(lab.nodes, image)
    const size = sizeOf(image)
    measure('copies with a rollout through CRI', sharedCopies(lab, size), { atMost: 1.3 })
  })

  it('is shared although a reload restarts the peer network of the leader', {
    skip: beyondGate,
  }, async () => {
    const { name, image, big } = await newImage(lab, 48 * mib)
    const pulls = lab.nodes.map(({ containerd }) => outcome(containerd.pull(name)))
    const { starling } = await leaderOf(big, lab.nodes)
    await appendFile(starling.configFile, '\nexcludeReferences: [example.test/unused]\n')
    starling.reload()
    assert.deepEqual([...new Set(await Promise.all(pulls))], ['pulled'])
    await rightEverywhere(lab.nodes, image)
    measure('copies with a reload of the leader', sharedCopies(lab, sizeOf(image)), { atMost: 1.1 })
    await starling.waitReady()
    await lab.cluster.waitWhole()
  })

  it('completes when the leader is killed', async () => {
    const { name, image, big } = await newImage(lab, 16 * mib)
    const pulls = new Map(lab.nodes.map((node) => [node, outcome(node.containerd.pull(name))]))
    const leader = await leaderOf(big, lab.nodes)
    await Promise.all([leader.starling.kill(), leader.containerd.kill()])
    const others = lab.nodes.filter((node) => node !== leader)
    for (const node of others) assert.equal(await pulls.get(node), 'pulled')
    await pulls.get(leader)
    await rightEverywhere(others, image)
    await leader.containerd.restart()
    await leader.starling.start()
    await lab.cluster.waitWhole()
    measure('copies with a killed leader', sharedCopies(lab, sizeOf(image)), { atMost: 2.3 })
  })

  it("is given up by a leader whose containerd dies, before the download's own timeout", {
    skip: beyondGate,
  }, async () => {
    const { name, image, big } = await newImage(lab, 16 * mib)
    const pulls = new Map(lab.nodes.map((node) => [node, outcome(node.containerd.pull(name))]))
    const leader = await leaderOf(big, lab.nodes)
    await leader.containerd.kill()
    try {
      const isLeading = async () =>
        (await flightsOf(leader)).some(({ digest, role }) => digest === big && role === 'lead')
      await eventually(async () => !(await isLeading()), {
        what: 'the leader resigns',
        timeoutMs: 10_000,
      })
      const others = lab.nodes.filter((node) => node !== leader)
      for (const node of others) assert.equal(await pulls.get(node), 'pulled')
      await rightEverywhere(others, image)
    } finally {
      await Promise.all(pulls.values())
      await leader.containerd.restart()
      await leader.starling.waitReady()
    }
  })

  it('is given up by a leader whose containerd stops responding', { skip: beyondGate }, async () => {
    const { name, image, big } = await newImage(lab, 16 * mib)
    const pulls = lab.nodes.map(({ containerd }) => outcome(containerd.pull(name)))
    const leader = await leaderOf(big, lab.nodes)
    leader.containerd.pause()
    try {
      const hasResigned = async () =>
        !(await flightsOf(leader)).some(({ digest, role }) => digest === big && role === 'lead')
      await eventually(hasResigned, { what: 'the leader resigns', timeoutMs: 10_000 })
    } finally {
      leader.containerd.resume()
    }
    assert.deepEqual([...new Set(await Promise.all(pulls))], ['pulled'])
    await rightEverywhere(lab.nodes, image)
  })

  for (const status of [429, 401]) {
    it(`completes when upstream responds ${status} to the leader only`, { skip: beyondGate }, async () => {
      const { name, image, big } = await newImage(lab, 12 * mib)
      const pulls = new Map(lab.nodes.map((node) => [node, outcome(node.containerd.pull(name))]))
      const leader = await leaderOf(big, lab.nodes)
      await lab.answerWith(leader, status)
      const others = lab.nodes.filter((node) => node !== leader)
      for (const node of others) assert.equal(await pulls.get(node), 'pulled')
      await pulls.get(leader)
      lab.admit(leader)
      await rightEverywhere(others, image)
      measure(`copies with a leader that gets ${status}`, sharedCopies(lab, sizeOf(image)), { atMost: 2.3 })
    })
  }

  it('completes on every node when Starling is killed on the steward', { skip: beyondGate }, async () => {
    const { name, image, big } = await newImage(lab, 16 * mib)
    const pulls = lab.nodes.map(({ containerd }) => outcome(containerd.pull(name)))
    await leaderOf(big, lab.nodes)
    const steward = await eventually(
      async () => {
        for (const node of lab.nodes) {
          const flights = await flightsOf(node)
          if (flights.some(({ digest, role }) => digest === big && role === 'steward')) return node
        }
        return undefined
      },
      { what: 'a node is the steward' },
    )
    await steward.starling.kill()
    assert.deepEqual([...new Set(await Promise.all(pulls))], ['pulled'])
    await rightEverywhere(lab.nodes, image)
    await steward.starling.start()
    await lab.cluster.waitWhole()
    measure('copies with a killed steward', sentByUpstream(lab) / sizeOf(image), { atMost: 3.3 })
  })

  it('completes when a follower cancels its pull of a layer that two images share', {
    skip: beyondGate,
  }, async () => {
    const layers = [{ sizeBytes: 12 * mib }]
    const images = [2 * mib, 2 * mib + 1000].map((sizeBytes) =>
      buildImage({ seed: 'two at once', layers: [...layers, { sizeBytes }] }),
    )
    const [one, two] = await Promise.all(images)
    const shared = one?.layers[0]?.digest
    assert.ok(one && two && shared)
    assert.equal(two.layers[0]?.digest, shared)
    await lab.push('team/two:1', one)
    await lab.push('team/two:2', two)
    lab.upstream.forget()
    const name = (tag: number): string => `${registry}/team/two:${tag}`
    const [both, ...others] = lab.nodes
    assert.ok(both)
    const pulls = [1, 2].map((tag) => outcome(both.containerd.pull(name(tag))))
    const single = others.map((node, index) => {
      const pull = node.containerd.startPull(name(1 + (index % 2)))
      return { node, image: index % 2 === 0 ? one : two, pull, how: outcome(pull.done) }
    })
    const given = await eventually(
      async () => {
        for (const { node, pull, how } of single) {
          const flights = await flightsOf(node)
          if (!flights.some(({ digest, role }) => digest === shared && role === 'follow')) continue
          if ((await ingestedBytes(node.containerd, shared)) > 0) return { pull, how }
        }
        return undefined
      },
      { what: 'a node follows the flight', timeoutMs: 60_000 },
    )
    await given.pull.cancel()
    assert.notEqual(await given.how, 'pulled')
    assert.deepEqual(await Promise.all(pulls), ['pulled', 'pulled'])
    await rightEverywhere([both], one)
    await rightEverywhere([both], two)
    for (const { node, image, pull, how } of single) {
      if (pull === given.pull) continue
      assert.equal(await how, 'pulled')
      await rightEverywhere([node], image)
    }
    const size = sizeOf(one) + 2 * mib
    measure('copies with a cancelled follower', sharedCopies(lab, size), { atMost: 2.3 })
  })

  it('completes for two platforms, and shares their common layers', { skip: beyondGate }, async () => {
    const shared = [{ sizeBytes: 8 * mib }, { sizeBytes: 3000 }]
    const host = hostPlatform()
    const other = { os: 'linux', architecture: host.architecture === 'arm64' ? 'amd64' : 'arm64' }
    const own = await buildImage({ seed: 'platforms', layers: shared })
    const foreign = await buildImage({
      seed: 'platforms',
      layers: [...shared, { sizeBytes: 2 * mib }],
      platform: other,
    })
    const index = await buildIndex([
      { image: own, platform: host },
      { image: foreign, platform: other },
    ])
    await lab.push('team/platforms:1', index)
    lab.upstream.forget()
    const name = `${registry}/team/platforms:1`
    const [odd, ...rest] = lab.nodes
    assert.ok(odd)
    const words = ['--platform', `linux/${other.architecture}`]
    const pulls = rest.map(({ containerd }) => outcome(containerd.pull(name)))
    pulls.push(outcome(odd.containerd.pull(name, ...words)))
    assert.deepEqual([...new Set(await Promise.all(pulls))], ['pulled'])
    await rightEverywhere(rest, own)
    await rightEverywhere([odd], foreign)
    const size = sizeOf(index)
    measure('copies with two platforms', sharedCopies(lab, size), { atMost: 1.5 })
  })

  it("does not wait for another platform's leader, although ctr --local reads every manifest", {
    skip: beyondGate,
  }, async (t) => {
    const skip = (await containerdReleases()).at(-1)?.skip
    if (skip) return t.skip(skip)
    const platforms = ['amd64', 'arm64'].map((architecture) => ({ os: 'linux', architecture }))
    const images = platforms.map(async (platform) => ({
      platform,
      image: await buildImage({ seed: platform.architecture, platform, layers: [{ sizeBytes: 2 * mib }] }),
    }))
    await lab.push('team/local:1', await buildIndex(await Promise.all(images)))
    const layers = (await Promise.all(images)).flatMap(({ image }) => image.layers)
    await Promise.all(
      platforms.map(({ architecture }, index) =>
        lab
          .node(index)
          .containerd.pull(`${registry}/team/local:1`, '--local', '--platform', `linux/${architecture}`),
      ),
    )
    const requests = (await Promise.all(lab.nodes.map(({ starling }) => starling.requestLog()))).flat()
    const forLayers = requests.filter(({ path }) =>
      layers.some(({ digest }) => String(path).includes(digest)),
    )
    assert.deepEqual(
      forLayers.map(({ reasonCode }) => reasonCode),
      ['no-holder', 'no-holder'],
    )
  })

  it('fails if upstream sends corrupt data, is not announced, and succeeds on the retry with another leader', async () => {
    const { name, image, big } = await newImage(lab, 12 * mib)
    const file = lab.upstream.blobFile(big)
    const right = await readFile(file)
    const wrong = Buffer.from(right)
    wrong.write('spoiled', 5 * mib)
    await writeFile(file, wrong)
    const pulls = lab.nodes.map(({ containerd }) => outcome(containerd.pull(name)))
    const leader = await leaderOf(big, lab.nodes)
    for (const pull of pulls) assert.match(await pull, /unexpected commit digest|failed commit/)
    await writeFile(file, right)
    for (const { starling } of lab.nodes) assert.deepEqual(await holdersOf(starling, big), [])
    for (const { containerd } of lab.nodes) await discardDownload(containerd, big)
    const again = lab.nodes.map(({ containerd }) => outcome(containerd.pull(name)))
    assert.notEqual(await leaderOf(big, lab.nodes), leader, 'the leader of the corrupt download leads again')
    assert.deepEqual([...new Set(await Promise.all(again))], ['pulled'])
    await rightEverywhere(lab.nodes, image)
  })
})
