import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { parseAllDocuments } from 'yaml'
import type { Digest } from '../../lib/base/core/digest.ts'
import { installerPermissions } from '../../lib/tools/cluster-installer/plan/permissions.ts'
import { carrierPod } from '../../lib/tools/cluster-installer/repair/plan/carrier-pod.ts'
import type { ImageUser } from '../../lib/tools/cluster-installer/repair/plan/pod-images.ts'
import { findOrFetch } from '../support/conda-programs.ts'
import { tableRows } from '../support/manual.ts'
import { runOrFail } from '../support/processes.ts'
import { projectDir, readPackageFile } from '../support/project.ts'
import { skipWithout } from '../support/requirements.ts'
import {
  declaredPortsOf,
  hostPathsOf,
  listenersOf,
  permissionsOf,
  podsOf,
  privilegesOf,
  type RenderedObject,
} from './granted-access.ts'

const helm = await findOrFetch('helm')
const chart = join(projectDir, 'deploy', 'helm', 'starling')
const page = 'docs/reference/security-review.md'

const program = `program.digest=${'a'.repeat(64)},program.parts=1,program.version=${readPackageFile().version}`
const everyOption = [
  '--set=prefetch.enabled=true,zoneFromNode=true,externalIP=true,startupTaint=true,ports.plain=5004',
  '--set=containerd.dockerCerts=true,trust.certificates=kubelet,retainLayers=true,lazyPulls=true,bootEntry=true',
  '--set=kubeletDir=/var/lib/kubelet',
]

const renderings = new Map<string, Promise<RenderedObject[]>>()

function render(args: readonly string[]): Promise<RenderedObject[]> {
  const words = ['template', 'starling', chart, '--kube-version=1.34.0', `--set=${program}`, ...args]
  const key = words.join(' ')
  const objects =
    renderings.get(key) ??
    runOrFail('path' in helm ? helm.path : 'helm', words).then(({ stdout }) =>
      parseAllDocuments(stdout).flatMap((document) => document.toJS() ?? []),
    )
  renderings.set(key, objects)
  return objects
}

/** One line for each pod and each privilege, host path, permission or listener that it has. */
async function grantedWith(args: readonly string[]): Promise<Set<string>> {
  const objects = await render(args)
  const ofPods = podsOf(objects).flatMap(([name, pod]) =>
    [...privilegesOf(pod), ...hostPathsOf(pod), ...permissionsOf(pod, objects)].map(
      (item) => `${name}: ${item}`,
    ),
  )
  return new Set([...ofPods, ...listenersOf(objects).map((item) => `agent: ${item}`)])
}

const spans = (cell = '') => [...cell.matchAll(/`([^`]+)`/g)].map(([, text = '']) => text)

/** The page's rows, with their grants in the notation of `grantedWith`. */
const rows = ['Privileges', 'Host paths', 'Ports', 'Kubernetes permissions']
  .flatMap((heading) => tableRows(page, heading))
  .map((row) => {
    const item = [row.Privilege, row.Path, row.Access, row.Port, row.Permission, row.Scope].flatMap(spans)
    return {
      grants: spans(row.Pods ?? '`agent`').map((pod) => `${pod}: ${item.join(' ')}`),
      enabledBy: spans(row['Enabled by']).join(),
      removedBy: spans(row['Removed by']),
    }
  })

describe('the page for a security review', {
  skip: ('missing' in helm && helm.missing) || skipWithout('kubectl'),
}, () => {
  for (const [title, args, sources] of [
    ["the chart's defaults", [], ['default']],
    ['every option', everyOption, ['default', 'you']],
  ] as const) {
    it(`lists exactly the access that the pods have with ${title}`, async () => {
      const listed = rows.filter(({ enabledBy }) => sources.some((source) => source === enabledBy))
      assert.deepEqual([...(await grantedWith(args))].sort(), listed.flatMap(({ grants }) => grants).sort())
    })
  }

  it('names settings that remove the access', async () => {
    for (const { grants, removedBy } of rows.filter((row) => row.removedBy.length > 0)) {
      const settings = removedBy.map((setting) => `--set=${setting.replace('NAME', 'keys')}`)
      const granted = await grantedWith([...everyOption, ...settings])
      assert.deepEqual(
        grants.filter((grant) => granted.has(grant)),
        [],
        String(removedBy),
      )
    }
  })

  it('lists every pod, and each host port that one declares', async () => {
    const pods = podsOf(await render(everyOption))
    assert.deepEqual(
      tableRows(page, 'Pods')
        .flatMap((row) => spans(row.Pod))
        .sort(),
      [...pods.map(([name]) => name), 'repair'].sort(),
    )
    const listed = rows.flatMap(({ grants }) => grants)
    for (const [name, pod] of pods)
      for (const port of declaredPortsOf(pod)) assert.ok(listed.includes(`${name}: ${port}`), port)
  })

  it('is right that only a pod with a permission has an API token', async () => {
    for (const args of [everyOption, ['--set=peersFromApi=false,public.duringOutage=false']]) {
      const objects = await render(args)
      for (const [name, pod] of podsOf(objects))
        assert.equal(pod.automountServiceAccountToken, permissionsOf(pod, objects).length > 0, name)
    }
  })

  it("is right that a repair's pod has no access", () => {
    const user = { node: 'node-1', target: { name: 'a.test/app:1' }, pod: { metadata: {}, spec: {} } }
    const { spec } = carrierPod('repair', `sha256:${'a'.repeat(64)}` as Digest, user as unknown as ImageUser)
    assert.deepEqual(
      [privilegesOf(spec), hostPathsOf(spec), spec.automountServiceAccountToken],
      [[], [], false],
    )
  })

  it('lists the permissions that the installer requires of its user', () => {
    const listed = tableRows(page, 'Your own account').flatMap(({ Resource, Verbs, Scope }) =>
      spans(Verbs).map((verb) => [verb, ...spans(Resource), ...spans(Scope)]),
    )
    const required = installerPermissions('starling').map(({ verb, resource, subresource, namespace }) => [
      verb,
      subresource ? `${resource}/${subresource}` : resource,
      namespace ? 'namespace' : 'cluster',
    ])
    assert.deepEqual(listed, required)
  })
})
