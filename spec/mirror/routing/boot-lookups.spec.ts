import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import { probeValidMs } from '../../../lib/adapters/upstream/upstream-reach.ts'
import type { ClientKind } from '../../../lib/base/core/client.ts'
import type { TagCheck } from '../../../lib/base/core/tag-check.ts'
import { systemClock as clock } from '../../../lib/base/system/clock.ts'
import { hostPlatform } from '../../../lib/base/system/host-platform.ts'
import { MachineTags } from '../../../lib/mirror/tags/machine-tags.ts'
import { RegistryPages } from '../../../lib/mirror/tags/registry-pages.ts'
import { TagSource } from '../../../lib/mirror/tags/tag-source.ts'
import { createTags } from '../../../lib/node/tags.ts'
import { resolvedAccess } from '../../support/access-settings.ts'
import {
  fakeCatalog,
  fakeDigest,
  fakeMember,
  fakeMembership,
  recordingLog,
  recordingMetrics,
} from '../../support/fake-cluster.ts'
import { artifact, testControl } from '../../support/registry-control.ts'
import { parsedReport } from '../../support/request-report.ts'
import { testSelector } from '../../support/source-selector.ts'

const [registry, repository, digest] = ['registry.test', 'app', fakeDigest('app')]
const down: TagCheck = { state: 'down', problem: 'it responds 503' }

/** A node with its real tag services, whose peer holds the tag `1`. */
function servingNode(
  resolve: 'current' | true,
  check: () => TagCheck,
  others: Partial<Parameters<typeof testControl>[0]> = {},
) {
  const peer = fakeMember('peer')
  const membership = fakeMembership([fakeMember('self', { self: true }), peer])
  const catalog = fakeCatalog({
    registries: [registry],
    holders: { [`${registry} ${digest}`]: [peer] },
    tags: { [`${registry}/${repository}:1`]: { state: 'agreed', digest, holders: 1 } },
  })
  const read = async () => artifact
  const machineTags = new MachineTags({ catalog, membership, machine: hostPlatform(), read })
  const tagRules = () => ({ resolve, disputed: 'refuse' }) as const
  const parts = { catalog, membership, machineTags, tagRules }
  const imageAccess = {
    images: {
      accessOf: () => ({ isOpen: true, reason: 'public' }),
      dependsOnBuild: () => false,
      withdrawalOf() {},
      refusedBy() {},
    },
    checks: { async tagChecked() {} },
    settings: () => resolvedAccess({ private: [] }),
    grantsOf: () => ({}),
  }
  const options = {
    config: { dataDir: '/nonexistent', store: { type: 'oci-layout' }, excludeReferences: [] },
    registryClient: {
      allHostsOf: async (name: string) => [{ url: `https://${name}/v2` }],
      hostsOf: async () => [],
      limits: {},
    },
    upstream: {
      checkTag: async () => check(),
      limitOf() {},
      health: { list: () => [], async resolved() {} },
    },
    clock,
    log: recordingLog(),
    metrics: recordingMetrics(),
  }
  const tags = createTags(options as never, { ...parts, imageAccess } as never)
  const quarantine = { has: () => false, size: () => 0 }
  const tagSource = new TagSource({ catalog, machineTags, clock, quarantine, probe: async () => 'given' })
  const mirrors = () => ({ names: [registry], wildcard: false })
  const control = testControl({ ...parts, mirrors, tags, tagSource, ...others })
  return {
    control,
    tags,
    tagSource,
    lookUp: (tag: string, name = registry) =>
      control.lookup({
        registry: name,
        target: { kind: 'tag', repository, tag },
        from: 'new-node',
        head: true,
      }),
    async pull(from: ClientKind) {
      await control.lookup({ registry, target: { kind: 'tag', repository, tag: '1' }, from, head: true })
      await control.lookup({ registry, target: { kind: 'digest', repository, digest }, from })
    },
  }
}

/** Returns a function that lists the methods that have been called on an object. */
function watch(t: TestContext, object: object, prototype = Object.getPrototypeOf(object)): () => string[] {
  const isMethod = ([name, { value }]: [string, PropertyDescriptor]) =>
    name !== 'constructor' && typeof value === 'function'
  const spies = Object.entries(Object.getOwnPropertyDescriptors(prototype))
    .filter(isMethod)
    .map(([name]) => [name, t.mock.method(object as Record<string, () => void>, name)] as const)
  return () => spies.flatMap(([name, spy]) => (spy.mock.callCount() > 0 ? [name] : []))
}

for (const resolve of ['current', true] as const)
  it(`with resolveTags: ${resolve}, a new node's lookup uses none of the serving node's records of pulls`, async (t) => {
    const pages = watch(t, RegistryPages.prototype, RegistryPages.prototype)
    let check: TagCheck = down
    const { tags, tagSource, pull } = servingNode(resolve, () => check)
    const records = [tags.attempts, tags.pulls, tags.failures, tags.resolver, tags.namespaces, tagSource]
    const watched = [pages, ...records.map((record) => watch(t, record))]
    const used = () => watched.flatMap((calls) => calls()).filter((name) => name !== 'withoutHistory')
    for (check of [
      down,
      { state: 'served', digest },
      { state: 'refused', hasCredentials: false, hasLogin: true },
    ] as const)
      for (const from of ['new-node', 'anonymous-new-node'] as const) await pull(from)
    assert.deepEqual(used(), [])
    await pull('containerd')
    assert.ok(used().includes(resolve === true ? 'whyRegistry' : 'checked'), `${used()}`)
  })

for (const [title, verdicts, isDeclared, isServed] of [
  ['the peers fail too', [true], false, true],
  ['a peer reaches the registry', [false], false, false],
  ["the registry has recovered for the node's second check", [undefined], false, false],
  ['an outage is declared', [], true, true],
] as const)
  it(`a tag that the serving node cannot check is ${isServed ? 'served' : 'declined'} if ${title}`, async (t) => {
    const failsForAll = t.mock.fn(async () => verdicts[0])
    const { tags, lookUp } = servingNode('current', () => down, { witnesses: { failsForAll } })
    t.mock.method(tags.declarations, 'has', () => isDeclared)
    assert.equal((await lookUp('1')).found, isServed)
    assert.equal(failsForAll.mock.callCount(), verdicts.length)
  })

it("a holder must confirm the repository of a new node's request only if the registry has private images", async () => {
  async function isGuarded(privateNames: string[]) {
    const { control } = servingNode('current', () => down, { private: privateNames })
    const answer = await control.lookup({
      registry,
      target: { kind: 'digest', repository, digest },
      from: 'new-node',
    })
    assert.ok(answer.found)
    return 'guarded' in answer ? answer.guarded : undefined
  }
  assert.deepEqual([await isGuarded([`${registry}/secret`]), await isGuarded([])], [true, undefined])
})

it('a miss names the registry as the next host, unless the name may be rewritten', async () => {
  async function nextHostFor(name: string, originals: string[]) {
    const tagRules = () => ({ resolve: 'current', disputed: 'refuse', originals: () => originals }) as const
    const answer = await servingNode('current', () => down, { tagRules }).lookUp('2', name)
    return !answer.found && answer.nextHost
  }
  assert.deepEqual(await nextHostFor(registry, [repository]), { url: `https://${registry}/v2` })
  assert.deepEqual(await nextHostFor('unmirrored.test', [repository]), { url: 'https://unmirrored.test/v2' })
  assert.deepEqual(await nextHostFor(registry, ['other']), {})
})

it('a new node is not sent to a registry that has failed since its last check', async () => {
  let [nowMs, checks, access] = [0, 0, 'serves' as 'serves' | 'absent']
  const selector = testSelector({
    clock: { ...clock, monotonicMs: () => nowMs },
    async checkAccess() {
      checks++
      return { access, durationMs: 1 }
    },
  })
  const rates = async () =>
    new Set(
      await Promise.all(
        Array.from({ length: 100 }, () => selector.rateForNewNode({ registry, repository, digest })),
      ),
    )
  for (const _ of [1, 2]) assert.deepEqual(await rates(), new Set([Infinity]))
  access = 'absent'
  for (const _ of [1, 2]) {
    nowMs += probeValidMs
    assert.deepEqual(await rates(), new Set([0]))
  }
  assert.equal(checks, 2)
})

for (const [from, label, fields] of [
  ['anonymous-starling', 'client', { fromPeer: false, boot: undefined }],
  ['peer', 'peer', { fromPeer: true, boot: undefined }],
  ['anonymous-new-node', 'boot', { fromPeer: true, boot: true }],
] as const)
  it(`a request of the client ${from} has its documented label and log fields`, () => {
    const [log, metrics] = [recordingLog(), recordingMetrics()]
    const { control } = servingNode('current', () => down, { log, metrics })
    control.requested(parsedReport({ from, method: 'GET', status: 200, source: 'local' }))
    const { fromPeer, boot } = (log.lines[0]?.fields ?? {}) as Record<string, unknown>
    assert.deepEqual({ fromPeer, boot }, fields)
    assert.ok(metrics.counts.has(`starling_requests_total method=GET status=200 source=local from=${label}`))
  })
