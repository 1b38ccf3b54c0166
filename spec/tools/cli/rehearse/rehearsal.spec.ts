import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { NeededBlob, RehearsedPull } from '../../../../lib/base/core/rehearsal.ts'
import type { RehearsedWorkload } from '../../../../lib/tools/cli/plugin/rehearse/plan/workloads.ts'
import { exitCodeOfReport } from '../../../../lib/tools/cli/plugin/rehearse/rehearsal.ts'
import { rehearsalText } from '../../../../lib/tools/cli/plugin/rehearse/text.ts'
import { nodesNamed, refused, rehearseIn, responding, resultsOf, workload } from './cluster.ts'

const preloaded = { record: { state: 'none' } } as const
const starling = (placement = {}) => workload('starling', 'IfNotPresent', { isStarling: true, placement })

describe('a rehearsal', () => {
  it("fails Starling's own pod whenever it would pull, although the mirror would serve that pull", async () => {
    const own = (pullPolicy: string) => workload('starling', pullPolicy, { isStarling: true })
    const records: Record<string, RehearsedPull> = {
      preloaded: { record: { state: 'none' } },
      renamed: { record: { state: 'pulled' } },
      absent: {},
    }
    const cluster = {
      nodes: nodesNamed(...Object.keys(records)),
      workloads: [own('IfNotPresent'), own('Always')],
    }
    const resultsWith = async (hasBootEntry: boolean) =>
      resultsOf(
        await rehearseIn({ ...cluster, query: responding((_, node) => records[node] ?? {}, hasBootEntry) }),
      )
    assert.deepEqual(await resultsWith(false), [
      'fails own-image@renamed own-image@absent',
      'fails own-image@absent,preloaded,renamed',
    ])
    assert.match(String(await resultsWith(true)), /^unknown .*,unknown /)
  })

  it("fails Starling's own pod despite a boot entry if no peer would serve it, and names the fix of each cause", async () => {
    const { workloads } = await rehearseIn({
      workloads: [starling(), workload('starling', 'Always', { isStarling: true })],
      query: responding(() => refused, true),
    })
    const [absent, always] = workloads.map(
      ({ problems: [one] }) => `${one?.outcome} ${one?.reason} ${one?.fix}`,
    )
    assert.match(String(absent), /^fails .*lacks the image.* export /)
    assert.match(String(always), /^fails .*is Always.* IfNotPresent/)
  })

  it('queries a pod without pull secrets as one that has the credentials that it needs', async () => {
    const query = responding(({ hasCredentials }) => (hasCredentials ? {} : refused))
    const workloads = [workload('app', 'Always', { pullSecrets: [] })]
    assert.deepEqual(resultsOf(await rehearseIn({ workloads, query })), ['starts'])
  })

  it('never pulls for the policy Never', async () => {
    const query = responding((_, node) => (node === 'holder' ? { record: { state: 'none' } } : {}))
    const report = await rehearseIn({
      nodes: nodesNamed('holder', 'other'),
      workloads: [workload('app', 'Never')],
      query,
    })
    assert.deepEqual(resultsOf(report), ['fails never-pulled@other'])
  })

  it('reports a hidden Secret only if the result depends on it', async () => {
    const query = responding(({ image, hasCredentials }) =>
      hasCredentials || image.includes('public') ? {} : refused,
    )
    const workloads = [
      workload('public'),
      workload('private'),
      workload('private', 'Always', { pullSecrets: ['pull', 'known'] }),
    ]
    const resultsWith = async (exists: boolean | undefined) =>
      resultsOf(await rehearseIn({ workloads, query, hasSecret: (_, name) => name === 'known' || exists }))
    assert.deepEqual(await resultsWith(undefined), ['starts', 'unknown secret-unreadable@one', 'starts'])
    assert.deepEqual(await resultsWith(false), ['starts', 'fails private@one', 'starts'])
  })

  it('lets a pod block another only if it would wait', async () => {
    const workloads = [workload('app', 'IfNotPresent', { namespace: 'guest' }), workload('app')]
    const query = responding(({ namespace }, node) =>
      namespace === 'shop'
        ? { blockedBy: [0] }
        : { ...refused, ...(node === 'cached' && { record: { state: 'none' } }) },
    )
    const report = await rehearseIn({ nodes: nodesNamed('cached', 'empty'), workloads, query })
    assert.deepEqual(resultsOf(report), ['fails private@empty', 'fails blocked-by-pod@empty'])
  })

  it('promises no pull that a pod with an uncertain result could block', async () => {
    const guest = (pullPolicy: string, namespace: string) => workload('app', pullPolicy, { namespace })
    const resultWith = async (...guests: RehearsedWorkload[]) => {
      const query = responding(({ namespace }) =>
        namespace === 'shop'
          ? { blockedBy: [...guests.keys()] }
          : { ...refused, record: { state: 'unmounted' } },
      )
      return resultsOf(await rehearseIn({ workloads: [...guests, workload('app')], query })).at(-1)
    }
    assert.equal(await resultWith(guest('IfNotPresent', 'a')), 'unchecked blocked-by-pod@one')
    assert.equal(
      await resultWith(guest('IfNotPresent', 'a'), guest('Always', 'b')),
      'fails blocked-by-pod@one',
    )
  })

  it('passes no workload on a node that has not responded, and prints that node once', async () => {
    const report = await rehearseIn({
      nodes: nodesNamed('good', 'old', 'bare'),
      workloads: [workload('a', 'IfNotPresent'), workload('b', 'IfNotPresent'), workload('c'), starling()],
      async query(node, pulls) {
        if (node === 'old') throw new Error('another version')
        return node === 'bare' ? undefined : { reports: pulls.map(() => preloaded), hasBootEntry: false }
      },
    })
    assert.deepEqual(resultsOf(report).slice(1, 3), [
      'unknown node-unavailable@old node-unavailable@bare',
      'fails no-mirror@bare node-unavailable@old',
    ])
    const text = rehearsalText(report)
    assert.equal(text.split('another version').length, 2)
    assert.match(text, /^bare: .*\n {2}would fail: shop\/deployment\/c$/m)
    assert.match(text, /^4 workloads on 3 nodes: 0 would start, 1 would fail, 3 unknown$/m)
  })

  it('reports a node without a mirror once, and keeps the rows for the other findings', async () => {
    const bypassed = { obstacle: { ...refused.obstacle, code: 'bypassed', reason: 'it is bypassed' } }
    const report = await rehearseIn({
      nodes: nodesNamed('good', 'bypassed', 'excluded'),
      workloads: [
        workload('web'),
        workload('cached', 'IfNotPresent'),
        workload('private'),
        workload('bound', 'Always', { placement: { nodeName: 'excluded' } }),
        starling({ nodeName: 'good' }),
      ],
      async query(node, pulls) {
        if (node === 'excluded') return undefined
        const reports = pulls.map(({ image }) => ({
          ...preloaded,
          ...(node === 'bypassed' ? bypassed : image.includes('private') && refused),
        }))
        return { reports, hasBootEntry: false }
      },
    })
    assert.deepEqual(resultsOf(report), [
      'fails bypassed@bypassed excluded@excluded',
      'unchecked excluded@excluded',
      'fails bypassed@bypassed excluded@excluded private@good',
      'fails excluded@excluded',
      'starts',
    ])
    const text = rehearsalText(report)
    assert.deepEqual(text.match(/^shop\S+ +\S+ +\S+/gm)?.[0]?.split(/ +/), [
      'shop/deployment/private',
      'fails',
      'good',
    ])
    assert.deepEqual(text.match(/^(?:shop|bypassed:|excluded:)/gm), ['shop', 'bypassed:', 'excluded:'])
    assert.match(text, /^ {2}would fail: \S+web,\S+private,\S+bound\n {2}not checked: \S+cached$/m)
    assert.match(
      text,
      /^5 workloads on 3 nodes: 1 would start, 3 would fail, 0 unknown, 1 not checked\n.*bypassed,excluded: 3 would start, 1 would fail, 0 unknown\n$/m,
    )
  })

  it("does not promise Starling's own pod without the kubelet's records, but exits with 0", async () => {
    const report = await rehearseIn({
      nodes: nodesNamed('one', 'two'),
      workloads: [starling(), workload('web')],
      query: responding(() => ({ record: { state: 'unmounted' } })),
    })
    assert.deepEqual(resultsOf(report), ['unchecked kubelet-records@one,two', 'starts'])
    assert.match(
      rehearsalText(report),
      /^one,two: .*\n {2}not checked: \S+starling\n.*kubeletDir=.*\n\n2 workloads on 2 nodes: 1 would start, 0 would fail, 0 unknown, 1 not checked\n$/,
    )
    assert.equal(exitCodeOfReport(report), 0)
  })

  it('exits with 1 only for a failure, and with 3 for an unknown result, even beside an unchecked one', async () => {
    const exitCodeWith = async (other: RehearsedPull) =>
      exitCodeOfReport(
        await rehearseIn({
          nodes: nodesNamed('one', 'other'),
          workloads: [starling()],
          query: responding((_, node) => (node === 'one' ? { record: { state: 'unmounted' } } : other)),
        }),
      )
    assert.equal(await exitCodeWith({}), 1)
    assert.equal(await exitCodeWith({ record: { state: 'unreadable' } }), 3)
  })

  it('sends a node only the selected images of the workloads that it may run', async () => {
    const sent: string[] = []
    const workloads = [
      workload('here'),
      workload('elsewhere', 'Always', { placement: { nodeName: 'two' } }),
      workload('other', 'Always', { images: [{ image: 'nginx', pullPolicy: 'Always' }] }),
    ]
    const query = responding(({ image }) => (sent.push(image) ? {} : refused))
    const options = { registries: ['r.test'] }
    assert.deepEqual(resultsOf(await rehearseIn({ workloads, query }, options)), ['starts', 'unschedulable'])
    assert.deepEqual(sent, ['r.test/here:1'])
    assert.deepEqual(resultsOf(await rehearseIn({ workloads, query }, { ...options, selectsNodes: true })), [
      'starts',
    ])
  })

  it('reads each blob once, on a node that has it, and fails every pull that needs a corrupt one', async () => {
    const reads: string[] = []
    const blob = (digest: string, isLocal: boolean): NeededBlob => ({
      registry: 'r.test',
      repository: 'a',
      kind: 'layer',
      sizeBytes: 10,
      digest,
      isLocal,
    })
    const report = await rehearseIn(
      {
        nodes: nodesNamed('one', 'two', 'gone'),
        workloads: ['intact', 'corrupt', 'unread'].map((name) => workload(name)),
        query: responding(({ image }, node) => ({
          blobs: [
            blob('base', node === 'two'),
            {
              ...blob(image, node === (image.includes('unread') ? 'gone' : 'one')),
              isUnpacked: node === 'one',
            },
          ],
        })),
        async read(node, blobs) {
          if (node === 'gone') throw new Error('no response')
          reads.push(...blobs.map(({ digest }) => `${node} ${digest}`))
          return blobs.map(({ digest }) =>
            digest.includes('corrupt')
              ? { isIntact: false, corruptOn: [node] }
              : { isIntact: true, corruptOn: [] },
          )
        },
      },
      { readsData: true },
    )
    assert.deepEqual(reads.sort(), ['one r.test/corrupt:1', 'one r.test/intact:1', 'two base'])
    assert.deepEqual(resultsOf(report), [
      'starts',
      'fails corrupt-blob@gone,two',
      'unknown unread-blob@gone,two',
    ])
    assert.deepEqual(report.data, {
      blobs: 3,
      sizeBytes: 30,
      corrupt: [{ digest: 'r.test/corrupt:1', nodes: ['one'] }],
    })
  })
})
