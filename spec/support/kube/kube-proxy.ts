// Services for the test cluster: the real kube-proxy, in the mode iptables.

import { closeSync, openSync } from 'node:fs'
import { join } from 'node:path'
import { eventually } from '../eventually.ts'
import { startOwned } from '../processes.ts'
import type { KubeCluster } from './cluster.ts'
import type { KubeMachine } from './machine.ts'

/** The address of the Service that `addDnsService` creates. */
export const dnsServiceAddress = '10.250.0.10'

/** Puts the cluster's name server behind a Service, so that it too depends on kube-proxy. */
export async function addDnsService({
  control,
  network,
}: Pick<KubeCluster, 'control' | 'network'>): Promise<void> {
  const metadata = { name: 'dns', namespace: 'kube-system', labels: { 'kubernetes.io/service-name': 'dns' } }
  const ports = [{ name: 'dns', port: 53, protocol: 'UDP' }]
  const items = [
    { apiVersion: 'v1', kind: 'Service', metadata, spec: { clusterIP: dnsServiceAddress, ports } },
    {
      apiVersion: 'discovery.k8s.io/v1',
      kind: 'EndpointSlice',
      metadata,
      addressType: 'IPv4',
      endpoints: [{ addresses: [network.hostAddress] }],
      ports,
    },
  ]
  await control.apply(JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))
}

/** Routes the addresses of Services to a gateway that does not exist. As in a cloud, their packets vanish until kube-proxy runs. */
export async function addServiceRoute(machine: KubeMachine): Promise<void> {
  const gateway = machine.address.replace(/\d+$/, '253')
  await machine.type('ip', 'neighbour', 'add', gateway, 'lladdr', '02:00:00:00:00:01', 'dev', 'eth0')
  await machine.type('ip', 'route', 'add', '10.250.0.0/16', 'via', gateway)
}

/**
 * Starts kube-proxy on a machine, and waits for its rules. It ends with the machine.
 * @param nodeName the Node from which it reads its zone. It writes no rule while that Node does not exist.
 */
export async function startKubeProxy(
  program: string,
  { control, dir }: KubeCluster,
  machine: KubeMachine,
  nodeName = machine.name,
): Promise<void> {
  const flags = [
    `--kubeconfig=${control.kubeconfig}`,
    `--hostname-override=${nodeName}`,
    '--proxy-mode=iptables',
    // These values leave the host's kernel parameters unchanged.
    '--conntrack-max-per-core=0',
    '--conntrack-tcp-timeout-established=0',
    '--conntrack-tcp-timeout-close-wait=0',
    '--oom-score-adj=0',
  ]
  const [file = '', ...words] = machine.entry()
  const log = openSync(join(dir, machine.name, 'log', 'kube-proxy.log'), 'a')
  const env = { PATH: process.env.PATH }
  startOwned(file, [...words, program, ...flags], { env, stdio: ['ignore', log, log] })
  closeSync(log)
  const hasRules = async () => (await machine.type('iptables', '-t', 'nat', '-S')).includes('-j DNAT')
  await eventually(hasRules, { timeoutMs: 60_000, intervalMs: 50, what: `kube-proxy on ${machine.name}` })
}
