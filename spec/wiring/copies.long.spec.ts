// The copies that let an image start without its registry.

import assert from 'node:assert/strict'
import fs from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { finished } from 'node:stream/promises'
import { it, mock } from 'node:test'
import { keptCopyOf, keptLabels, keptNamespace } from '../../lib/base/core/kept-image.ts'
import { eventually, repeatUntil } from '../support/eventually.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { createCluster } from './harness/cluster.ts'
import { becomes, reloadsOn } from './harness/features.ts'
import { waits } from './harness/node.ts'
import type { PushedImage } from './harness/registry.ts'

// Every disk is 70 % full.
const { statfs } = fs
mock.method(fs, 'statfs', async (path: string) => ({ ...(await statfs(path)), blocks: 1e7, bavail: 3e6 }))
syncBuiltinESMExports()

const { ContainerdClient } = await import('../../lib/adapters/stores/containerd/client.ts')
const { labelName } = await import('../../lib/adapters/stores/containerd/records.ts')
const { PullPriority } = await import('../../lib/images/copies/pull-priority.ts')

const cluster = await createCluster()
// A role in a flight would delay the copies.
const a = await cluster.start('a', { flights: false })
const b = await cluster.start('b', { flights: false, 'node.zone': 'east' })
const reloads = reloadsOn(cluster)

/** Each test has its own image, because a node waits for 40 s before it replaces a released copy. */
let image: PushedImage
let pod: Disposable | undefined

async function runNewImage(): Promise<void> {
  pod?.[Symbol.dispose]()
  image = await cluster.seed(a)
  pod = a.schedule(image).start()
}

const keepStatus = () => a.view.status().keep
const keepers = () => [a, b].filter((node) => node.holds(image, keptNamespace)).map(({ name }) => name)
const isOfImage = ({ reference }: { reference: string }) => reference.includes(`/${image.repository}:`)
/** The status lists the image once no node takes its missing copy. */
const placement = () => ({ keepers: keepers(), isShort: keepStatus()?.missing?.some(isOfImage) })
const onlyHere = { keepers: ['a'], isShort: true }
const onBoth = { keepers: ['a', 'b'], isShort: false }
const keeping = { 'keepUsed.enabled': true, 'keepUsed.crossZones': true }
const ofNewImage = { with: keeping, prepare: runNewImage, waits: true } as const

reloads('keepUsed.enabled', "keeps copies of a pod's image", {
  ...ofNewImage,
  cases: [
    [true, ['a', 'b']],
    [false, []],
  ],
  observe: keepers,
})

it('a copy waits while its nodes serve pulls', async (t) => {
  t.after(() => cluster.reload({}))
  const pauses = t.mock.method(PullPriority.prototype, 'pausesCopies').mock
  const pulled = await cluster.seed(a)
  const pullLayer = async () => finished((await b.request(b.layerUrl(pulled))).resume())
  await runNewImage()
  await pullLayer()
  await cluster.reload(keeping)
  await repeatUntil(async () => {
    await pullLayer()
    assert.ok(!b.holds(image, keptNamespace))
    return pauses.calls.filter(({ result }) => result).length >= 3
  }, waits)
  await becomes(keepers, ['a', 'b'])
})

reloads('keepUsed.crossZones', 'lets a copy go to another zone', {
  ...ofNewImage,
  cases: [
    [false, onlyHere],
    [true, onBoth],
  ],
  observe: placement,
})

reloads('transfer.metered', 'keeps a copy from crossing that link', {
  ...ofNewImage,
  cases: [
    [true, onlyHere],
    [false, onBoth],
  ],
  observe: placement,
})

reloads('keepUsed.copies', 'sets the number of copies', {
  ...ofNewImage,
  with: { 'keepUsed.enabled': true },
  cases: [
    [2, onlyHere],
    [1, { keepers: ['a'], isShort: false }],
  ],
  observe: placement,
})

reloads('keepUsed.exclude', 'exempts a repository', {
  ...ofNewImage,
  cases: [
    [[], true],
    [['registry.test'], false],
  ],
  observe: () => a.holds(image, keptNamespace),
})

let otherPod: Disposable | undefined

reloads('keepUsed.maxPerNode', 'limits the copies of a node, and status names that limit', {
  with: { 'keepUsed.enabled': true, 'keepUsed.copies': 1 },
  waits: true,
  async prepare() {
    // The images of the earlier tests have run too, so they would compete for the limit.
    for (const name of [...a.containerd.store.in('k8s.io').images.keys()]) a.containerd.remove(name)
    await becomes(
      () => [a, b].map(({ containerd }) => containerd.store.in(keptNamespace).images.size),
      [0, 0],
    )
    await runNewImage()
    otherPod = a.schedule(await cluster.seed(a)).start()
  },
  cases: [
    [1, { copies: 1, short: 1, reasons: ['copy-limit'] }],
    [2, { copies: 2, short: 0, reasons: [] }],
  ],
  observe: () => ({
    copies: keepStatus()?.copies,
    short: keepStatus()?.short,
    reasons: keepStatus()?.missing?.map(({ reason }) => reason),
  }),
})

reloads('keepUsed.period', 'ends a copy that was last used five days ago', {
  with: { 'keepUsed.enabled': true },
  waits: true,
  async prepare() {
    otherPod?.[Symbol.dispose]()
    await cluster.reload({ 'keepUsed.enabled': true })
    await runNewImage()
    // The copy has its layers before its names, whose labels change below.
    await becomes(placement, onlyHere)
    pod?.[Symbol.dispose]()
    a.containerd.remove(image.name)
    using client = new ContainerdClient(a.containerd.socket)
    for (const name of await client.images(keptNamespace)) {
      const copy = keptCopyOf(name.labels)
      if (copy?.digest === image.root.digest)
        await labelName(
          client,
          keptNamespace,
          name,
          keptLabels({ ...copy, lastUsedMs: Date.now() - 5 * 86_400_000 }),
        )
    }
  },
  cases: [
    ['8d', ['a']],
    ['2d', []],
  ],
  observe: keepers,
})

it('the copies of a replaced import are not public, and end with the removal of its name', async (t) => {
  t.after(() => cluster.reload({}))
  await cluster.reload({ ...keeping, private: 'credentials' })
  async function importBuild(): Promise<PushedImage> {
    const build = await cluster.registry.push('private/imported:1')
    await writeOciArchive(a.at('image.tar'), [{ name: build.name, image: build }])
    await a.run('import', a.at('image.tar'))
    return build
  }
  pod?.[Symbol.dispose]()
  image = await importBuild()
  pod = a.schedule(image).start()
  const isKept = ({ containerd }: typeof a) =>
    containerd.store
      .in(keptNamespace)
      .images.values()
      .some(({ target }) => target?.digest === image.root.digest)
  await becomes(() => [a, b].map(isKept), [true, true])
  pod[Symbol.dispose]()
  a.containerd.remove(image.name)
  const next = await importBuild()
  await becomes(() => b.view.where(next.name).digest, next.root.digest)
  const byDigest = `${cluster.registry.host}/${image.repository}@${image.root.digest}`
  await assert.rejects(b.containerd.pull(byDigest))
  await becomes(() => b.containerd.store.in(keptNamespace).images.has(image.name), false)
  for (const node of [b, a]) await node.cli('remove', image.name)
  assert.deepEqual([a, b].map(isKept), [false, false])
})

const setsBudget = {
  cases: [
    ['1MiB', 2 ** 20],
    ['2MiB', 2 ** 21],
  ],
  observe: (): number | undefined => keepStatus()?.budgetBytes,
  waits: true,
} as const
const rule = [{ images: 'registry.test/idle', copies: 2 }]

reloads('keepUsed.budget', 'limits the space of the copies', { ...setsBudget, with: keeping })

reloads('keep', 'keeps an image that no pod runs', {
  async prepare() {
    image = await cluster.seed(a, 'idle:1')
  },
  cases: [
    [rule, onBoth],
    [undefined, { keepers: [], isShort: undefined }],
  ],
  observe: placement,
  waits: true,
})

reloads('keepBudget', 'limits the space of those copies', { ...setsBudget, with: { keep: rule } })

reloads('keepUsed.evictionPercent', 'keeps a copy off a disk that is close to it', {
  with: keeping,
  // A new copy could take the place of an earlier one, even on a full disk.
  prepare: () => eventually(() => b.containerd.store.in(keptNamespace).images.size === 0, waits),
  cases: [
    [72, false],
    [80, true],
  ],
  async observe() {
    await runNewImage()
    const lacksSpace = () => keepStatus()?.missing?.find(isOfImage)?.reason === 'no-space'
    await eventually(() => b.holds(image, keptNamespace) || lacksSpace(), waits)
    return b.holds(image, keptNamespace)
  },
})

it('a disk on which a node deletes copies is a problem, and status and explain name the pod that it stops', async () => {
  await cluster.reload({ ...keeping, 'keepUsed.evictionPercent': 50 })
  await eventually(() => b.problems().includes('DISK_LOW'), waits)
  const large = await cluster.registry.push()
  using stopped = b.schedule(large, 'shop').fail(`failed to pull ${large.name}: no space left on device`)
  const { outcome, steps } = await b.view.explain(large.name)
  assert.deepEqual([outcome, steps.at(-1)?.code], ['fails', 'disk-full'])
  const named = new RegExp(`Pods: shop/${stopped.name}\\n.*disk of .*\\n *Nodes: b$`, 'm')
  await eventually(async () => named.test((await a.cli('status', '--cluster')).output), waits)
})
