import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { KubeletRecord } from '../../../../lib/base/core/rehearsal.ts'
import { refused, rehearseIn, responding, resultsOf, workload } from './cluster.ts'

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
    ['has no mounted record', { state: 'unmounted' }, {}, 'unchecked kubelet-records'],
    ['has no mounted record, without checks', { state: 'unmounted' }, policy('NeverVerify'), 'starts'],
    [
      'has no mounted record, and hidden settings',
      { state: 'unmounted' },
      { kubeletPolicy: hidden },
      'unchecked kubelet-records',
    ],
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
