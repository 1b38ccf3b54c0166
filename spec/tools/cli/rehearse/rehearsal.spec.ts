import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type {
  KubeletRecord,
  NeededBlob,
  PullQuery,
  RehearsedPull,
} from '../../../../lib/base/core/rehearsal.ts'
import type { RehearsalReport } from '../../../../lib/tools/cli/plugin/rehearse/plan/report.ts'
import type { RehearsedCluster } from '../../../../lib/tools/cli/plugin/rehearse/rehearsal.ts'
import { rehearsalText } from '../../../../lib/tools/cli/plugin/rehearse/text.ts'
import { nodesNamed, rehearseIn, workload } from './cluster.ts'

const refused = {
  obstacle: { outcome: 'fails', code: 'private', reason: 'it is private', fix: 'run it' },
} as const
const responding =
  (
    report: (pull: PullQuery, node: string) => RehearsedPull,
    hasBootEntry = false,
  ): RehearsedCluster['query'] =>
  async (node, pulls) => ({ reports: pulls.map((pull) => report(pull, node)), hasBootEntry })
const resultsOf = ({ workloads }: RehearsalReport) =>
  workloads.map(({ outcome, problems }) =>
    [outcome, ...problems.map(({ code, nodes }) => `${code}@${nodes}`)].join(' '),
  )

const pulledWith = (uid: string): KubeletRecord => ({
  state: 'pulled',
  secrets: [{ name: 'pull', uid }],
  hasSecrets: true,
})
const policy = (name: string, ...allowlist: string[]) => ({
  kubeletPolicy: async () => ({ name, allowlist }),
})
const hidden = async () => undefined

describe('an image on a node whose pull would fail', () => {
  for (const [situation, record, facts, expected] of [
    ['is preloaded', { state: 'none' }, {}, 'starts'],
    ['is preloaded, under AlwaysVerify', { state: 'none' }, policy('AlwaysVerify'), 'fails private'],
    [
      'is on the allowlist',
      { state: 'pulled' },
      policy('NeverVerifyAllowlistedImages', 'r.test/*'),
      'starts',
    ],
    [
      'is on the allowlist by name',
      { state: 'none' },
      policy('NeverVerifyAllowlistedImages', 'r.test/app'),
      'starts',
    ],
    [
      'is not on the allowlist',
      { state: 'none' },
      policy('NeverVerifyAllowlistedImages', 'r.test/a', 'r.tes/*'),
      'fails private',
    ],
    [
      'was pulled without credentials',
      { state: 'pulled', isForAnyPod: true },
      { kubeletPolicy: hidden },
      'starts',
    ],
    ['was pulled under another name', { state: 'pulled' }, {}, 'fails private'],
    ['was pulled under another name, without checks', { state: 'pulled' }, policy('NeverVerify'), 'starts'],
    [
      'was pulled for its service account',
      { state: 'pulled', serviceAccounts: [{ name: 'a', uid: 'account' }] },
      {},
      'starts',
    ],
    [
      'was pulled for another service account',
      { state: 'pulled', serviceAccounts: [{ name: 'a', uid: 'old' }] },
      {},
      'fails private',
    ],
    ['was pulled with its Secret', pulledWith('current'), { kubeletPolicy: hidden }, 'starts'],
    [
      'was pulled with a Secret that is deleted',
      pulledWith('current'),
      { hasSecret: () => false },
      'fails private',
    ],
    ['was pulled with a Secret that is recreated', pulledWith('old'), {}, 'unknown other-secret'],
    [
      'was pulled with a Secret that is hidden',
      pulledWith('current'),
      { secretUid: hidden },
      'unknown secret-unreadable',
    ],
    ['has an unreadable record', { state: 'unreadable' }, {}, 'unknown kubelet-records'],
    ['has an unreadable record, without checks', { state: 'unreadable' }, policy('NeverVerify'), 'starts'],
    [
      'has a kubelet with hidden settings',
      { state: 'none' },
      { kubeletPolicy: hidden },
      'unknown kubelet-settings',
    ],
  ] as const)
    it(`${situation}: ${expected}`, async () => {
      const query = responding(() => ({ ...refused, record }))
      const workloads = [workload('app', 'IfNotPresent'), workload('app', 'Always')]
      const results = resultsOf(await rehearseIn({ workloads, query, ...facts }))
      assert.deepEqual(
        results.map((one) => one.replace('@one', '')),
        [expected, 'fails private'],
      )
    })
})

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

  it('passes no workload on a node that has not responded, and prints that node once', async () => {
    const report = await rehearseIn({
      nodes: nodesNamed('good', 'old', 'bare'),
      workloads: [workload('a', 'IfNotPresent'), workload('b', 'IfNotPresent'), workload('c')],
      async query(node, pulls) {
        if (node === 'old') throw new Error('another version')
        return node === 'bare' ? undefined : { reports: pulls.map(() => ({})), hasBootEntry: false }
      },
    })
    assert.deepEqual(resultsOf(report).slice(1), [
      'unknown node-unavailable@old node-unavailable@bare',
      'fails no-mirror@bare node-unavailable@old',
    ])
    const text = rehearsalText(report)
    assert.equal(text.split('another version').length, 2)
    assert.match(text, /^shop\/deployment\/c +fails +bare /m)
    assert.match(text, /^3 workloads on 3 nodes: 0 would start, 1 would fail, 2 unknown$/m)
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
