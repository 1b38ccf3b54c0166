// A fake cluster with a boot entry, whose pods report scripted results of their tests.

import type { BootProbeResult } from '../../../../lib/tools/cluster-installer/pod/probe-boot.ts'
import { FakeKubernetes } from '../../guards/fake-kubernetes.ts'
import { objectOf } from '../../guards/fake-objects.ts'

const service = objectOf('Service', 'starling-boot', 'starling', {
  spec: { clusterIPs: ['10.96.0.9'], ports: [{ name: 'boot', port: 5005, nodePort: 30505 }] },
})
const loadBalancer = {
  ...objectOf('Service', '', '', { metadata: { name: 'entry', namespace: 'starling' } }),
  spec: {
    clusterIPs: ['10.96.0.10'],
    externalIPs: ['192.0.2.8'],
    ports: [{ name: 'boot', port: 5005, nodePort: 30506 }],
  },
  status: { loadBalancer: { ingress: [{ hostname: 'lb.test' }, { ip: '192.0.2.9' }] } },
}

export interface Setup {
  readonly nodes?: readonly string[]
  readonly certsDir?: string | null
  readonly nodeInfo?: object
  readonly annotations?: object
  /** The results of successive tests. The last one repeats. */
  readonly probes?: readonly Partial<BootProbeResult>[]
}

export function clusterWith({
  nodes = ['a'],
  certsDir = '/etc/containerd/certs.d',
  nodeInfo,
  annotations,
  probes = [],
}: Setup = {}) {
  const cluster = new FakeKubernetes({ installedBy: 'helm', objects: [loadBalancer, service], nodes })
  const find = (kind: string) => Object(cluster.objects.find((object) => object.kind === kind))
  const certs = certsDir === null ? [] : [{ name: 'certs', hostPath: { path: certsDir } }]
  find('DaemonSet').spec.template.spec.volumes = [
    { name: 'boot' },
    { name: 'data', hostPath: { path: '/var/lib/starling' } },
    ...certs,
  ]
  find('Node').status.nodeInfo = { ...find('Node').status.nodeInfo, ...nodeInfo }
  find('Node').metadata.annotations = annotations
  const passed = { outcome: 'reached', ip: '10.0.0.7', registries: [], hasPrivateImages: true }
  let count = 0
  cluster.intercept = (line) =>
    line.endsWith('probe-boot')
      ? JSON.stringify({ ...passed, ...(probes[count++] ?? probes.at(-1)) })
      : undefined
  return cluster
}
