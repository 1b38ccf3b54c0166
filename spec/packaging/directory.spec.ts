import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { parseAllDocuments } from 'yaml'
import { writeManifestDir } from '../../lib/tools/cluster-installer/manifest-dir.ts'
import { findOrFetch } from '../support/conda-programs.ts'
import { runOrFail } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import { skipWithout } from '../support/requirements.ts'
import { tempFolder } from '../support/temp-folder.ts'

const helm = await findOrFetch('helm')
const skip = ('missing' in helm && helm.missing) || skipWithout('kubectl')
const objectsOf = async (program: string, args: readonly string[]) =>
  parseAllDocuments((await runOrFail(program, args)).stdout).flatMap((document) => document.toJS() ?? [])

it('an overlay can change the namespace, the names and the image of the directory', { skip }, async () => {
  await using dir = await tempFolder('directory')
  const objects = await objectsOf('path' in helm ? helm.path : 'helm', [
    ...['template', 'a'.repeat(50), join(projectDir, 'deploy', 'helm', 'starling'), '--namespace=written'],
    ...['--kube-version=1.34.0', '--set=image.repository=starling,startupTaint=true'],
  ])
  await writeManifestDir(join(dir.path, 'base'), { namespace: 'written', values: {}, objects, program: [] })
  async function render(settings: object) {
    await writeFile(
      join(dir.path, 'kustomization.yaml'),
      JSON.stringify({ resources: ['base'], ...settings }),
    )
    return Object.fromEntries(
      (await objectsOf('kubectl', ['kustomize', dir.path])).map((one) => [one.kind, one]),
    )
  }

  const moved = await render({ namespace: 'moved' })
  assert.doesNotMatch(JSON.stringify([moved.Job, moved.DaemonSet, moved.Secret]), /written/)
  assert.ok(moved.Job.metadata.name.length <= 63)

  const updated = await render({ namespace: 'moved', images: [{ name: 'starling', newTag: 'next' }] })
  assert.notEqual(updated.Job.metadata.name, moved.Job.metadata.name)

  // The policy finds its accounts through a rule of the role that lets them patch Nodes.
  const { ClusterRole, ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding } = await render({
    namePrefix: 'b-',
  })
  assert.equal(ValidatingAdmissionPolicyBinding.spec.policyName, ValidatingAdmissionPolicy.metadata.name)
  const { apiGroups, resources, resourceNames, verbs } = ClusterRole.rules[1]
  const check = `group('${apiGroups}').resource('${resources}').name('${resourceNames}').check('${verbs}')`
  assert.ok(ValidatingAdmissionPolicy.spec.matchConditions[0].expression.includes(check))
})
