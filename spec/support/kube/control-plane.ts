import { generateKeyPairSync, randomBytes } from 'node:crypto'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { KeyPair } from '../../../lib/base/core/credentials.ts'
import { makeForeignCertificate } from '../../cluster/trust/foreign-pki.ts'
import { fetchRegistry } from '../cluster/registry-client.ts'
import { eventually } from '../eventually.ts'
import { reportVersion } from '../tested-versions.ts'
import { type ControlClients, controlHost } from './control-host.ts'
import type { KubePrograms } from './programs.ts'

/** The fields of a Pod that tests read. */
export interface Pod {
  readonly metadata: { readonly name: string }
  readonly status: {
    readonly phase: string
    readonly hostIP?: string
    readonly containerStatuses?: readonly {
      readonly ready: boolean
      readonly state: { readonly waiting?: { readonly reason?: string } }
    }[]
  }
}

/** The API server, controllers, scheduler and DNS. */
export interface ControlPlane extends ControlClients {
  /** The CA that signs approved certificate requests. */
  readonly ca: KeyPair
  /** Reads a path below `/api/v1`. Use it for polling, because each kubectl costs a tenth of a CPU second. */
  get<T>(path: string): Promise<T>
}

function apiServerFlags(dir: string, address: string): string[] {
  return [
    `--etcd-servers=http://${address}:2379`,
    `--bind-address=${address}`,
    `--advertise-address=${address}`,
    '--secure-port=6443',
    `--cert-dir=${join(dir, 'certs')}`,
    '--service-account-issuer=https://kubernetes.default.svc',
    `--service-account-signing-key-file=${join(dir, 'accounts.key')}`,
    `--service-account-key-file=${join(dir, 'accounts.key')}`,
    '--service-cluster-ip-range=10.250.0.0/16',
    '--kubelet-preferred-address-types=InternalIP',
    '--authorization-mode=Node,RBAC',
    `--client-ca-file=${join(dir, 'ca.crt')}`,
    '--allow-privileged',
    `--admission-control-config-file=${join(dir, 'admission.json')}`,
    `--token-auth-file=${join(dir, 'tokens.csv')}`,
    '--enable-priority-and-fairness=false',
  ]
}

/** As on GKE, pods may use the system priority classes only if a quota in their namespace names the class. */
const admission = {
  apiVersion: 'apiserver.config.k8s.io/v1',
  kind: 'AdmissionConfiguration',
  plugins: [
    {
      name: 'ResourceQuota',
      configuration: {
        apiVersion: 'apiserver.config.k8s.io/v1',
        kind: 'ResourceQuotaConfiguration',
        limitedResources: [
          {
            resource: 'pods',
            matchScopes: [
              {
                scopeName: 'PriorityClass',
                operator: 'In',
                values: ['system-node-critical', 'system-cluster-critical'],
              },
            ],
          },
        ],
      },
    },
  ],
}

function kubeconfig(address: string, token: string): string {
  const server = { server: `https://${address}:6443`, 'insecure-skip-tls-verify': true }
  return JSON.stringify({
    apiVersion: 'v1',
    kind: 'Config',
    clusters: [{ name: 'test', cluster: server }],
    users: [{ name: 'test', user: { token } }],
    contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
    'current-context': 'test',
  })
}

/**
 * Starts the control plane and waits until the API server is ready.
 * @param address the address on which all components listen, on their default ports
 * @param hosts a hosts file with additional names for the DNS server. Without it, only the API server starts, and may be of any version.
 */
export async function startControlPlane(
  programs: KubePrograms,
  dir: string,
  address: string,
  hosts?: string,
): Promise<ControlPlane> {
  await mkdir(dir, { recursive: true })
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 })
  const token = randomBytes(16).toString('hex')
  const host = controlHost(programs, dir, address)
  const { start } = host
  const config = host.clients.kubeconfig
  const accounts = join(dir, 'accounts.key')
  const secret = { mode: 0o600 }
  await writeFile(accounts, privateKey.export({ type: 'pkcs1', format: 'pem' }).toString(), secret)
  await writeFile(join(dir, 'tokens.csv'), `${token},admin,admin,system:masters\n`, secret)
  const ca = await makeForeignCertificate({
    name: 'kubernetes',
    ca: {},
    key: 'rsa2048',
    notAfterMs: Date.now() + 3650 * 86_400_000,
  })
  await writeFile(join(dir, 'ca.crt'), ca.certPem)
  await writeFile(join(dir, 'ca.key'), ca.keyPem, secret)
  await writeFile(config, kubeconfig(address, token), secret)
  await writeFile(join(dir, 'admission.json'), JSON.stringify(admission))

  async function read(path: string): Promise<string> {
    const tls = { ca: await readFile(join(dir, 'certs', 'apiserver.crt'), 'utf8') }
    const { status, body } = await fetchRegistry(new URL(`https://${address}:6443/${path}`), tls, {
      headers: { authorization: `Bearer ${token}` },
    })
    if (status !== 200) throw new Error(`GET ${path} returned ${status}: ${body}`)
    return String(body)
  }
  /** Ends all components if `name` never makes the path readable, and throws with the end of its log. */
  async function waitFor(name: keyof KubePrograms, path: string): Promise<void> {
    try {
      await eventually(() => read(path), { timeoutMs: 120_000, intervalMs: 200, what: path })
    } catch (cause) {
      await host.clients[Symbol.asyncDispose]()
      const log = await readFile(join(dir, `${name}.log`), 'utf8')
      throw new Error(`${name} has not started:\n${log.slice(-2000)}`, { cause })
    }
  }
  const controlPlane: ControlPlane = {
    ...host.clients,
    ca,
    get: async (path) => JSON.parse(await read(`api/v1/${path}`)),
  }
  host.startEtcd()
  // This etcd does not support the first feature, and the API server would log that several times per second.
  const gates =
    hosts === undefined ? [] : ['--feature-gates=SizeBasedListCostEstimate=false,ImageVolume=true']
  start('kube-apiserver', ...apiServerFlags(dir, address), ...gates)
  // Helm needs this namespace, which the API server creates shortly after it starts.
  await waitFor('kube-apiserver', 'api/v1/namespaces/kube-system')
  reportVersion(`Kubernetes ${JSON.parse(await read('version')).gitVersion}`)
  if (hosts === undefined) return controlPlane
  // The controller manager exits if this takes more than 10 s.
  await waitFor('kube-apiserver', 'healthz')
  const common = [`--kubeconfig=${config}`, '--leader-elect=false', `--bind-address=${address}`]
  const keys = [
    `--service-account-private-key-file=${accounts}`,
    `--cluster-signing-cert-file=${join(dir, 'ca.crt')}`,
    `--cluster-signing-key-file=${join(dir, 'ca.key')}`,
    `--root-ca-file=${join(dir, 'certs', 'apiserver.crt')}`,
  ]
  start('kube-controller-manager', ...common, ...keys)
  start('kube-scheduler', ...common)
  await host.startDns(hosts)
  await waitFor('kube-controller-manager', 'api/v1/namespaces/default/serviceaccounts/default')
  return controlPlane
}
