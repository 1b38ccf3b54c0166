import assert from 'node:assert/strict'
import { it } from 'node:test'
import { leftovers } from '../../../lib/tools/cluster-installer/plan/leftovers.ts'

const installation = (name: string, namespace: string) => [
  { apiVersion: 'v1', kind: 'ClusterRoleBinding', metadata: { name }, subjects: [{ namespace }] },
  { apiVersion: 'v1', kind: 'ValidatingAdmissionPolicy', metadata: { name } },
]

it('selects the cluster-scoped objects by their account, and never those that may be in use', () => {
  const [own, moved, gone] = [
    installation('a', 'own'),
    installation('a.own', 'other'),
    installation('b', 'gone'),
  ]
  const all = [...own, ...moved, ...gone]
  assert.deepEqual(leftovers(all, 'own', ['other']), [...own, ...gone])
  assert.deepEqual(leftovers(all, 'own', undefined), own)
})
