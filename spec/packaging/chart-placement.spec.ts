import assert from 'node:assert/strict'
import { it } from 'node:test'
import { parseAllDocuments } from 'yaml'
import { readNode } from '../../lib/tools/cluster-installer/plan/distribution.ts'
import { isExcludedByLabel } from '../../lib/tools/cluster-installer/plan/node-support.ts'
import { findOrFetch } from '../support/conda-programs.ts'
import { chart } from '../support/kube/chart.ts'
import { runOrFail } from '../support/processes.ts'

const helm = await findOrFetch('helm')

it("the chart's pods avoid virtual and skipped nodes in each term of the operator's affinity", {
  skip: 'missing' in helm && helm.missing,
}, async () => {
  const own = ['a', 'b'].map((key) => ({ key, operator: 'Exists' }))
  const nodeSelectorTerms = own.map((expression) => ({ matchExpressions: [expression] }))
  const affinity = { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms } } }
  const input = JSON.stringify({ image: { repository: 'starling' }, affinity, skippedNodes: ['pi', '1'] })
  const { stdout } = await runOrFail('path' in helm ? helm.path : '', ['template', chart, '--values=-'], {
    input,
  })
  const pods = parseAllDocuments(stdout).flatMap((document) => document.toJS()?.spec?.template?.spec ?? [])
  assert.equal(pods.length, 2)
  for (const pod of pods) {
    const terms = pod.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms
    for (const [index, expression] of own.entries()) {
      const [first, ...added] = terms[index].matchExpressions
      assert.deepEqual([first, added.length], [expression, 2])
      for (const { key, values } of added)
        for (const value of values)
          assert.ok(
            isExcludedByLabel(readNode({ metadata: { name: 'n', labels: { [key]: value } } }), {}),
            key,
          )
      assert.deepEqual(added[0].values, ['fargate', 'auto'])
      assert.deepEqual(
        terms[index].matchFields,
        ['pi', '1'].map((name) => ({ key: 'metadata.name', operator: 'NotIn', values: [name] })),
      )
    }
  }
})

it('the Job for the keys has the annotations and the priority class of the other pods', {
  skip: 'missing' in helm && helm.missing,
}, async () => {
  const values = '--set=image.repository=starling,podAnnotations.team=a,priorityClassName=mirrors'
  const { stdout } = await runOrFail('path' in helm ? helm.path : '', ['template', chart, values])
  const pods = parseAllDocuments(stdout).flatMap((document) => document.toJS()?.spec?.template ?? [])
  const settings = pods.map(({ metadata, spec }) => `${metadata.annotations.team} ${spec.priorityClassName}`)
  assert.deepEqual(settings, ['a mirrors', 'a mirrors'])
})
