import assert from 'node:assert/strict'
import { it } from 'node:test'
import { stringify } from 'yaml'
import type { DaemonSetObject } from '../../../lib/tools/cluster-installer/plan/objects.ts'
import { requiredPaths } from '../../../lib/tools/cluster-installer/plan/required-paths.ts'
import { objectOf } from '../guards/fake-objects.ts'
import { codes, plan } from './plan-facts.ts'

const volume = (name: string, path: string, type?: string) => ({ name, hostPath: { path, type } })

function pathsOf(volumes: readonly ReturnType<typeof volume>[], trust: object = {}) {
  const volumeMounts = volumes.filter(({ name }) => name !== 'unused').map(({ name }) => ({ name }))
  const spec = { containers: [{ volumeMounts }], volumes }
  const agent = { spec: { template: { spec } } } as unknown as DaemonSetObject
  const secret = objectOf('Secret', 'starling', 'starling', {
    stringData: { 'config.yaml': stringify({ trust }) },
  })
  return requiredPaths({ agent, objects: [secret] })
}

it("requires the host paths that the kubelet refuses to create, except containerd's", () => {
  const volumes = [
    volume('socket', '/run/containerd', 'Directory'),
    volume('content', '/content', 'Directory'),
    volume('host', '/', 'Directory'),
    volume('data', '/data', 'DirectoryOrCreate'),
    volume('unchecked', '/unchecked'),
    volume('unused', '/unused', 'Directory'),
    volume('own', '/srv/ca.pem', 'File'),
  ]
  assert.deepEqual(pathsOf(volumes), [{ path: '/srv/ca.pem', value: 'extraVolumes' }])
})

it("requires each of the kubelet's files, because their directory can exist without them", () => {
  const volumes = [volume('kubelet-0', '/etc/ca.crt', 'File'), volume('kubelet-1', '/pki', 'Directory')]
  const kubelet = {
    serverCa: '/etc/ca.crt',
    servingCert: '/pki/a.pem',
    servingKey: '/pki/a.pem',
    psk: '/psk',
  }
  const expected = ['/etc/ca.crt', '/pki/a.pem'].map((path) => ({ path, value: 'trust.kubelet' }))
  assert.deepEqual(pathsOf(volumes, { kubelet }), expected)
  // These files are in the pod, because the operator has mounted them.
  assert.deepEqual(pathsOf([], { kubelet }), [])
})

it("requires the kubelet's root directory, but not its records, which older kubelets lack", () => {
  const volumes = [volume('pull-records', '/var/lib/kubelte/image_manager', 'DirectoryOrCreate')]
  assert.deepEqual(pathsOf(volumes), [{ path: '/var/lib/kubelte', value: 'kubeletDir' }])
})

const lacking = { missingPaths: [{ path: '/pki/a.pem', value: 'trust.kubelet' }] } as const

it('refuses an installation if every node lacks a required path, and names the path and its value', () => {
  const { problems } = plan([lacking, lacking])
  assert.deepEqual(codes(problems), ['n0 PATH_MISSING', 'n1 PATH_MISSING'])
  assert.match(problems[0]?.detail ?? '', /\/pki\/a\.pem.*trust\.kubelet/)
})

it('skips a new node that lacks a required path, but stops an upgrade that would break its pod', () => {
  assert.partialDeepStrictEqual(plan([{}, lacking]), {
    values: { skippedNodes: ['n1'] },
    usableNodes: ['n0'],
  })
  const { problems } = plan([{}, lacking], { ownPorts: new Map([['n1', [5001]]]) })
  assert.deepEqual(codes(problems), ['n1 PATH_MISSING'])
})
