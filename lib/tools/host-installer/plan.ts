/**
 * Plans the files of `starling install` without I/O. machine.ts inspects and changes the host, and
 * record.ts tracks the changes for `starling uninstall`.
 */
import { stringify } from 'yaml'

/** K3s and RKE2 bundle containerd and keep its files in their own directories. */
export type Distribution = 'plain' | 'k3s' | 'rke2'

export interface MachineFacts {
  readonly distribution: Distribution
  /** TCP ports that are taken on any address. */
  readonly takenPorts: ReadonlySet<number>
  /** The registries.yaml that K3s or RKE2 reads here. */
  readonly registriesFile: string | undefined
}

export interface InstallRole {
  readonly role: 'server' | 'agent'
  /** For agents: the server to join and the join token. */
  readonly join?: { readonly server: string; readonly token: string }
}

export interface PlannedFile {
  readonly path: string
  readonly text: string
  readonly mode: number
}

export interface Program {
  /** Absolute paths of Node.js and the entry script. */
  readonly node: string
  readonly main: string
}

export const configFile = '/etc/starling/config.yaml'
export const unitFile = '/etc/systemd/system/starling.service'
const registriesFile = '/etc/starling/registries.yaml'
const tokenFile = '/etc/starling/token'
export const proxyFile = '/etc/starling/proxy.env'

const places: Readonly<
  Record<Distribution, { readonly socket: string; readonly certsDir: string } | undefined>
> = {
  plain: undefined,
  k3s: {
    socket: '/run/k3s/containerd/containerd.sock',
    certsDir: '/var/lib/rancher/k3s/agent/etc/containerd/certs.d',
  },
  rke2: {
    socket: '/run/k3s/containerd/containerd.sock',
    certsDir: '/var/lib/rancher/rke2/agent/etc/containerd/certs.d',
  },
}

/** Candidate ports in order of preference. Kubernetes may already use the first, which is the default. */
export const ports = {
  registry: [6443, 5002, 5003],
  p2p: [5001, 5011, 5021],
  supervisor: [9345, 9346, 9347],
} as const

function choose(candidates: readonly number[], taken: ReadonlySet<number>): number | undefined {
  const port = candidates.find((candidate) => !taken.has(candidate)) ?? candidates[0]
  return port === candidates[0] ? undefined : port
}

const head = '# Written by starling install; yours to change. All keys: starling config schema\n'

/**
 * Plans config.yaml, registries.yaml and the token file. Default settings are omitted.
 * @param keepsUsed false for an existing installation without `keepUsed`, whose disk use an upgrade must not raise
 */
export function planFiles(
  facts: MachineFacts,
  { role, join }: InstallRole,
  keepsUsed = true,
): [config: PlannedFile, ...others: PlannedFile[]] {
  const listen = (kind: keyof typeof ports) => {
    const port = choose(ports[kind], facts.takenPorts)
    return port === undefined ? undefined : { listen: `*:${port}` }
  }
  const place = places[facts.distribution]
  const config = {
    ...(role === 'server' ? { 'embedded-registry': true } : {}),
    server: join?.server,
    tokenFile: join === undefined ? undefined : tokenFile,
    registries: facts.registriesFile,
    registry: listen('registry'),
    p2p: listen('p2p'),
    supervisor: role === 'server' ? listen('supervisor') : undefined,
    store: place === undefined ? undefined : { socket: place.socket },
    certsDir: place?.certsDir,
    manageHosts: true,
    keepUsed: keepsUsed ? { enabled: true } : undefined,
  }
  const registries = { mirrors: { '*': {} } }
  return [
    { path: configFile, text: head + stringify(config), mode: 0o644 },
    ...(facts.registriesFile === undefined
      ? [
          {
            path: registriesFile,
            text: `# The registries that are shared; "*" is every one.\n${stringify(registries)}`,
            mode: 0o644,
          },
        ]
      : []),
    ...(join === undefined ? [] : [{ path: tokenFile, text: `${join.token}\n`, mode: 0o600 }]),
  ]
}

/**
 * Plans the file that gives Starling the proxy of containerd. A proxy's URL may contain a password.
 * @param environment that of containerd's process
 * @param isInstalled whether the file exists. It is then emptied if containerd no longer has a proxy.
 */
export function planProxy(
  environment: Readonly<Record<string, string>>,
  isInstalled: boolean,
): PlannedFile | undefined {
  // The service's own variables must win in either case. They override this file, and an upper-case name overrides a lower-case one.
  const lines = ['https_proxy', 'http_proxy', 'no_proxy'].flatMap((name) => {
    const value = environment[name.toUpperCase()] || environment[name]
    return value ? `${name}='${value.replaceAll("'", '%27')}'\n` : []
  })
  if (!isInstalled && lines.every((line) => line.startsWith('no_proxy'))) return undefined
  return {
    path: proxyFile,
    text: `# Copied from containerd by starling install.\n${lines.join('')}`,
    mode: 0o600,
  }
}

/** Fills in the packaged systemd unit with this host's paths and the node's role. */
export function planUnit(
  template: string,
  { node, main }: Program,
  role: InstallRole['role'],
  hasProxyFile = false,
): PlannedFile {
  const proxyFlag = hasProxyFile ? ` --env-file-if-exists=${proxyFile}` : ''
  const quote = (path: string) =>
    /^[\w./-]+$/.test(path) ? path : `"${path.replace(/[\\"]/g, '\\$&').replaceAll('%', '%%')}"`
  const readme = encodeURI(main.replace(/[^/]+\/[^/]+$/, 'README.md')).replaceAll('%', '%%')
  const text = template
    .replace(/^Documentation=.*/m, () => `Documentation=file://${readme}`)
    .replace(
      /^ExecStart=\S+ (--\S+) \S+ agent /m,
      (_, flag: string) => `ExecStart=${quote(node)} ${flag}${proxyFlag} ${quote(main)} ${role} `,
    )
  return { path: unitFile, text, mode: 0o644 }
}
