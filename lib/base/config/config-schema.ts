import { defaultBootFolder } from '../core/boot-entry.ts'
import type { KubeletFiles, TrustFiles } from '../core/config.ts'
import { workloadKinds } from '../core/pods.ts'
import { keepBudgetSchema, keepSchema, keepUsedSchema } from './keep-section.ts'
import { privateSchema } from './private-names.ts'
import {
  anchorHolders,
  choice,
  duration,
  flag,
  integer,
  list,
  oneOrMore,
  path,
  pathOr,
  type Schema,
  section,
  text,
} from './schema-parts.ts'
import { transferSection } from './transfer-section.ts'
import { defaultTrustFolder, trustFileNames } from './trust-files.ts'

export const defaultDataDir = '/var/lib/starling'

/** `resolveTags` for each registry that the configuration does not cover. */
export const defaultTagMode = 'current'

/** The only string that is allowed besides true and false. */
const orCurrent = (...type: string[]): Schema => ({
  if: { type },
  else: { enum: [true, false, 'current'] },
})

/** A section, or the word `files` for static certificates at the default paths. */
function trustSection(description: string, properties: Readonly<Record<string, Schema>>): Schema {
  return {
    ...section(description, properties),
    type: ['object', 'string'],
    pattern: '^files$',
    examples: ['files'],
  }
}

const trustFile = (key: keyof TrustFiles, what: string) =>
  path(
    `${what}; default: ${trustFileNames[key]} in trust.dir`,
    `${defaultTrustFolder}/${trustFileNames[key]}`,
  )

const kubeletFiles: Readonly<Record<keyof KubeletFiles, Schema>> = {
  serverCa: path("The CA of the kubelets' serving certificates", '/etc/kubernetes/pki/ca.crt'),
  clientCa: path("The CA of the kubelets' client certificates", '/etc/kubernetes/pki/ca.crt'),
  servingCert: path("The kubelet's serving certificate", '/var/lib/kubelet/pki/kubelet-server-current.pem'),
  servingKey: path('Key of the serving certificate', '/var/lib/kubelet/pki/kubelet-server-current.pem'),
  clientCert: path("The kubelet's client certificate", '/var/lib/kubelet/pki/kubelet-client-current.pem'),
  clientKey: path('Key of the client certificate', '/var/lib/kubelet/pki/kubelet-client-current.pem'),
  psk: path('Pre-shared key of the cluster', '/etc/starling/psk'),
}

const storeType = { enum: ['containerd', 'oci-layout'], description: 'The type of content store' }

export const containerdStore = section('The images of containerd', {
  type: storeType,
  socket: pathOr('/run/containerd/containerd.sock', 'Socket of containerd'),
  namespaces: list(
    text('starling-namespace', 'A namespace of containerd', 'k8s.io'),
    'Namespaces whose images are shared',
    { default: ['k8s.io'], minItems: 1, examples: ['[k8s.io]'] },
  ),
  contentPath: path(
    "Containerd's content directory; default: queried from containerd",
    '/var/lib/containerd/io.containerd.content.v1.content',
  ),
})

export const ociLayoutStore = section('The images of an OCI image layout', {
  type: storeType,
  path: path("The layout's directory", '/var/lib/starling/images'),
})

/**
 * The JSON Schema (2020-12) of config.yaml, and the only list of its keys. formats.ts defines the `starling-…` formats.
 * `minDuration` and `maxDuration` are inclusive.
 */
export const configJsonSchema: Schema = {
  $schema: 'https://json-schema.org/draft/2020-12/schema',
  title: 'Configuration of a Starling node',
  patternProperties: anchorHolders,
  ...section("Every key has a default. Relative paths start at this file's directory.", {
    node: section('This machine', {
      name: text('starling-node-name', 'Unique in the cluster; default: the host name', 'node-1'),
      zone: text('starling-zone', 'Peers of the same zone are preferred', 'rack-7', { default: '' }),
    }),
    dataDir: pathOr(defaultDataDir, 'Directory for persistent state'),
    registries: pathOr('/etc/starling/registries.yaml', 'Path of registries.yaml'),
    registry: section('The registry API that containerd and peers pull from', {
      listen: oneOrMore('starling-endpoint', 'Listen addresses', '0.0.0.0:6443', { default: ['*:6443'] }),
      plainListen: text(
        'starling-endpoint',
        'An additional loopback address without TLS or authentication',
        '127.0.0.1:5004',
      ),
      workers: integer('Number of worker threads', 2, 1, 64),
      stallTimeout: duration('Time without data before failing over to the next holder', '2s', '100ms', '5m'),
      maxConnections: integer('Maximum concurrent connections', 1024, 1, 65_535),
    }),
    boot: section('The boot entry, through which new nodes pull before their own Starling runs', {
      port: {
        type: 'integer',
        description: 'Its port, on the addresses of registry.listen; default: disabled',
        examples: [5005],
        minimum: 1,
        maximum: 65_535,
      },
      dir: pathOr(
        defaultBootFolder,
        'Directory with its serving certificate and the accepted client certificates',
      ),
    }),
    transfer: transferSection,
    p2p: section('Membership and gossip between nodes', {
      listen: oneOrMore('starling-endpoint', 'Listen addresses, for TCP and UDP', '0.0.0.0:5001', {
        default: ['*:5001'],
      }),
      advertise: oneOrMore(
        'starling-advertise',
        'Addresses that peers connect to; default: the listen addresses',
        '192.0.2.7:5001',
        { minItems: 0, default: [] },
      ),
      udp: {
        type: 'boolean',
        description: 'Use UDP for probes; otherwise all traffic uses TCP',
        default: true,
        examples: [true],
      },
    }),
    bootstrap: list(
      text('starling-host-port', 'A peer address; the default port is 5001', 'node-1.example.com:5001'),
      'Nodes to join through; all addresses of a DNS name are used',
      { default: [], examples: ['[node-1.example.com:5001]'] },
    ),
    store: {
      type: 'object',
      description: 'The local content store',
      default: { type: 'containerd' },
      // The type defaults to containerd, and only an OCI layout has a path.
      if: {
        anyOf: [
          { required: ['type'], properties: { type: { const: 'oci-layout' } } },
          { required: ['path'], properties: { path: true, type: false } },
        ],
      },
      // biome-ignore lint/suspicious/noThenProperty: a keyword of JSON Schema
      then: { ...ociLayoutStore, required: ['type', 'path'] },
      else: containerdStore,
    },
    auditInterval: duration(
      'Interval between scans of the store. Every twelfth also reads the records of kept copies',
      '5m',
      '1s',
      '24h',
    ),
    server: text(
      'starling-server-url',
      'The server that this node joins and gets its certificates from',
      'https://server-1.example.com:9345',
    ),
    token: text(
      'starling-token',
      'The join token; allowed only if this file has mode 0600',
      `K10${'0'.repeat(64)}::node:abcdef.${'0'.repeat(32)}`,
      // Error messages never show this value.
      { writeOnly: true },
    ),
    tokenFile: path('File that contains the join token, with mode 0600', '/etc/starling/token'),
    supervisor: section('The API of starling server, through which nodes join', {
      listen: oneOrMore('starling-endpoint', 'Listen addresses', '0.0.0.0:9345', { default: ['*:9345'] }),
      advertise: oneOrMore(
        'starling-advertise',
        'Addresses that nodes connect to; default: the listen addresses',
        '192.0.2.7:9345',
        { minItems: 0, default: [] },
      ),
      names: list(
        text('starling-host', 'A host name or IP address', 'starling.example.com'),
        'Additional names for the server certificate, such as that of a load balancer',
        { default: [], maxItems: 16, examples: ['[starling.example.com]'] },
      ),
      certificateLifetime: duration('Validity period of issued certificates', '90d', '1m', '3650d'),
      keepNames: duration("How long an absent node's name stays reserved", '1d', '1m', '3650d'),
    }),
    'embedded-registry': flag('On a server: enable mirroring on all nodes of the cluster', false),
    'supervisor-metrics': flag('On a server: serve /metrics on its port', false),
    trust: trustSection('Certificates and keys, as generated by starling trust init', {
      dir: path(`Directory of the trust files; default: ${defaultTrustFolder}`, defaultTrustFolder),
      authority: path(
        'Directory with the CAs, their keys and the PSK, from which the node issues and renews its own trust files',
        '/etc/starling-authority',
      ),
      kubelet: section(
        "Use the kubelet's certificates, and accept only those of other kubelets",
        kubeletFiles,
        Object.keys(kubeletFiles),
      ),
      serverCa: trustFile('serverCa', 'Certificates of the server CA'),
      clientCa: trustFile('clientCa', 'Certificates of the client CA'),
      servingCert: trustFile('servingCert', 'Serving certificate of this node'),
      servingKey: trustFile('servingKey', 'Key of the serving certificate'),
      clientCert: trustFile('clientCert', 'Client certificate of this node'),
      clientKey: trustFile('clientKey', 'Key of the client certificate'),
      psk: trustFile('psk', 'Pre-shared key of the cluster'),
      identity: trustFile('identity', 'Ed25519 identity of this node'),
      revocations: trustFile('revocations', 'Optional signed revocation list'),
    }),
    ops: section('The API behind starling status, peers, images and where', {
      socket: pathOr('/run/starling/ops.sock', 'Its Unix socket'),
      listen: text(
        'starling-endpoint',
        'An additional TCP address, for clients with a certificate from the client CA',
        '127.0.0.1:9346',
      ),
    }),
    health: section('Probes without a certificate, for a kubelet or a load balancer', {
      listen: text(
        'starling-endpoint',
        'Address for /healthz and /readyz over plain HTTP; default: disabled',
        '0.0.0.0:5003',
      ),
      metrics: flag('Also serve /metrics there, without authentication', false),
    }),
    log: section('Logs are written to standard error as JSON lines', {
      level: {
        type: 'string',
        enum: ['debug', 'info', 'warn', 'error'],
        description: 'Minimum log level',
        default: 'info',
        examples: ['info'],
      },
    }),
    metrics: section('Prometheus metrics', {
      spegelNames: flag("Also export metrics under Spegel's names", true),
    }),
    images: section('Image archives to import and pin', {
      dir: path('Directory of the archives; default: images in dataDir', '/var/lib/starling/images'),
      platform: {
        type: 'string',
        pattern: '^(?:[Aa][Ll][Ll]|[A-Za-z0-9]+/[A-Za-z0-9_-]+(?:/[A-Za-z0-9.]+)?)$',
        description: 'The platform to import from multi-platform images',
        default: 'all',
        examples: ['linux/amd64'],
      },
    }),
    shutdownGrace: duration('Time for running transfers to finish at shutdown', '10s', '0s', '1h'),
    certsDir: pathOr('/etc/containerd/certs.d', "Directory of containerd's hosts.toml files"),
    excludeReferences: list(
      text('starling-reference-pattern', 'A regular expression over registry/repository:tag', ':latest$'),
      'Images that are never announced or served, even by digest. Look-around and back-references are not supported.',
      { default: [], maxItems: 32, examples: ['[":nightly$"]'] },
    ),
    private: privateSchema,
    public: section('Exceptions to private: images that any pod may pull from peers', {
      imports: flag(
        'Images that were imported on a node; false by default unless private is credentials',
        true,
      ),
      repositories: list(
        text('starling-private-name', 'A registry or repository prefix', 'docker.io/library'),
        'Registries or repository prefixes that always count as public',
        { default: [], examples: ['[docker.io/library, registry.k8s.io]'] },
      ),
      duringOutage: {
        type: ['boolean', 'string'],
        enum: [true, false, 'namespaces'],
        description:
          'Private images, while their registry is down: for the Kubernetes namespaces that have run them (namespaces), or for any pod or other client of containerd (true)',
        default: false,
        examples: ['namespaces'],
      },
    }),
    retainLayers: flag(
      'Keep the layers of shared images although containerd has discard_unpacked_layers',
      false,
    ),
    shareLatest: flag('Let peers resolve the tag latest. The mode current does so without this key', false),
    'disable-default-registry-endpoint': flag('Containerd never falls back to a mirrored registry', false),
    'disable-default-endpoint': {
      type: 'boolean',
      description: 'Alias of disable-default-registry-endpoint',
      examples: [true],
    },
    blockedRegistries: list(
      text('starling-registry-key', 'A registry host, or "*"', 'registry.example.com'),
      'Registries that containerd never falls back to',
      { default: [], examples: ['[registry.example.com]'] },
    ),
    manageHosts: flag('The running node keeps certsDir up to date', false),
    removeHostsAtStop: flag("With manageHosts: remove this node's entries from certsDir at shutdown", false),
    resolveTags: {
      type: ['boolean', 'string', 'object'],
      ...orCurrent('boolean', 'object'),
      description:
        'Whether peers resolve tags: after a check at the registry (current), without one (true), or never (false). Can be set per registry, with "*" for the rest',
      additionalProperties: {
        type: ['boolean', 'string'],
        ...orCurrent('boolean'),
        description: 'For this registry',
        examples: ['current'],
      },
      default: defaultTagMode,
      examples: [true, '{docker.io: true}'],
    },
    flights: {
      type: ['boolean', 'object'],
      description:
        'Share downloads in progress, so that a new image leaves the registry about once. Can be set per registry, with "*" for the rest',
      additionalProperties: { type: 'boolean', description: 'For this registry', examples: [false] },
      default: true,
      examples: ['{docker.io: false}'],
    },
    flightPatience: duration('Timeout for a peer in a shared download', '2s', '500ms', '20s'),
    disputedTags: choice(
      'Policy for a tag on which nodes disagree: serve the majority, refuse it, or serve the majority only if there is no fallback (auto)',
      ['auto', 'majority', 'refuse'],
      'auto',
    ),
    spread: flag('Accept pre-pull orders from starling spread', true),
    keep: keepSchema,
    keepBudget: keepBudgetSchema,
    keepUsed: keepUsedSchema,
    prefetch: section('Unpacking the image of a rolling update before a pod needs it', {
      enabled: flag("Prefetch the build of a workload's first updated pod on its other nodes", false),
      kinds: list({ type: 'string', enum: workloadKinds }, 'The kinds of workload to prefetch; default: all'),
    }),
  }),
}
