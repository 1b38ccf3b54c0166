import assert from 'node:assert/strict'
import { it } from 'node:test'
import { helmTargetOf, loadedKubeconfigs } from '../../../lib/tools/cluster-installer/cluster-target.ts'

it('Helm gets the files, cluster and account of kubectl, and no token as an argument', () => {
  const options = ['--context=a=b', '-v=6', '--as=me', '--token=a=secret']
  const { args, env } = helmTargetOf({ options, files: ['/a', '/b c'] })
  assert.deepEqual(args, ['--kube-context=a=b', '--kube-as-user=me'])
  assert.partialDeepStrictEqual(env, { KUBECONFIG: '/a:/b c', HELM_KUBETOKEN: 'a=secret' })
})

it('an option that Helm cannot follow is refused', () => {
  for (const option of ['--cluster=other', '--user=other', 'constructor'])
    assert.throws(() => helmTargetOf({ options: [option], files: [] }), { code: 'USAGE' })
})

it("reads kubectl's files from its plain and its structured log, each once", () => {
  const log = [
    'I1230 10:00:00.000000 1 loader.go:402] Config loaded from file:  /etc/rancher/k3s/k3s.yaml',
    'I1230 10:00:00.000000 1 loader.go:402] "Config loaded from file" fileName="/a b/config"',
    'I1230 10:00:00.000000 1 loader.go:402] Config loaded from file:  /etc/rancher/k3s/k3s.yaml',
  ]
  assert.deepEqual(loadedKubeconfigs(log.join('\n')), ['/etc/rancher/k3s/k3s.yaml', '/a b/config'])
})
