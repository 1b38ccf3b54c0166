// The catalog of problems that status, check, the dashboard, the log and the metrics report. A released code keeps its
// meaning. docs/reference/problems.md lists the same entries.

import { choice, object, type TypeOf, text } from './api/shape.ts'

/** `error`: pulls, sharing or the protection of images fail now. `warning`: they are degraded or at risk. */
export const severities = ['error', 'warning'] as const
export type Severity = (typeof severities)[number]

const error = (fix: string) => ({ severity: 'error', fix }) as const
const warning = (fix: string) => ({ severity: 'warning', fix }) as const

/** The severity and general fix of each problem. Names and values belong in the message of an occurrence. */
export const problemCatalog = {
  CONFIG_REJECTED: error('Correct the file at the reported position'),
  CONFIG_INEFFECTIVE: warning('Correct or remove the setting'),
  CONFIG_OUTDATED: error('Wait up to two minutes for the kubelet to update the file'),
  RESTART_REQUIRED: warning('Restart Starling'),
  NODE_NOT_RUNNING: warning('Start Starling, or run the command as its user'),
  SHARING_OFF: warning('List a registry under mirrors, and enable embedded-registry on any servers'),
  SHARING_PAUSED: warning('Wait a few seconds'),
  SHARING_FAILED: error('Remove the reported cause; the node retries automatically'),
  PORT_UNAVAILABLE: error('Free the port, or configure another address'),
  PORT_NOT_LISTENING: warning('Restart Starling with this configuration'),
  DISK_LOW: warning('Remove unused images, or enlarge the disk'),
  DISK_FULL: error('Remove unused images, or enlarge the disk'),
  CPU_THROTTLED: warning('Raise or remove the CPU limit of the pod or service'),
  CPU_CONTENDED: warning('Raise the CPU request of the pod, or the CPU weight of the service'),
  PROGRAM_MISSING: warning('Run kubectl starling install'),
  OWN_IMAGE_MISSING: warning('Pull or import the image on that node'),
  CHECK_FAILED: error('Remove the reported cause, and run starling check again'),

  STORE_UNAVAILABLE: error('Start containerd, or correct the path of its socket or of the image layout'),
  CONTENT_UNREADABLE: warning(
    "Mount containerd's content directory or grant access to it, and restart Starling",
  ),
  CONTAINERD_CONFIG_INVALID: error("Correct containerd's config.toml, and restart containerd"),
  CONTAINERD_RESTART_REQUIRED: warning('Restart containerd'),
  CRI_DISABLED: warning('Remove CRI from disabled_plugins, and restart containerd'),
  CONFIG_PATH_WRONG: error("Set containerd's config_path to certsDir alone, and restart containerd"),
  CONFIG_PATH_UNCERTAIN: warning("Set containerd's config_path to certsDir alone, and restart containerd"),
  MIRRORS_CONFLICT: error("Move containerd's registry.mirrors and TLS sections to Starling's configuration"),
  HOSTS_BROKEN: error('Repair or remove the reported file, and run starling configure'),
  HOSTS_OUTDATED: error('Run starling configure'),
  HOSTS_INCOMPLETE: warning('Add the mirror for the reported registries'),
  MIRROR_BYPASSED: warning("Add the mirror to containerd's registry configuration, and restart containerd"),
  LAYERS_DISCARDED: error('Set discard_unpacked_layers = false, restart containerd, and pull again'),
  LAYERS_MISSING: warning('Set discard_unpacked_layers = false, restart containerd, and pull again'),
  LAZY_SNAPSHOTTER: warning('Use a snapshotter that downloads layers, or set transfer.lazyPulls'),
  UNPACKING_UNSAFE: warning('Upgrade containerd, or set max_concurrent_unpacks = 1'),
  PINS_UNSUPPORTED: warning('Upgrade containerd'),

  NO_PEERS: error('Start another node, list it in bootstrap, and allow the p2p port for TCP and UDP'),
  BOOTSTRAP_INCOMPLETE: warning('List running nodes in bootstrap'),
  PEER_DOWN: warning('Check the machine and the Starling log of that node'),
  NODE_MISSING: warning("Check that node's pod and its log, or delete a Node that no longer exists"),
  PEER_PORT_BLOCKED: error('Allow the registry and p2p ports between the nodes'),
  PEER_PSK_MISMATCH: error('Use the same PSK on all nodes'),
  PEER_CERTIFICATE_REJECTED: error('Issue valid certificates from one CA, and synchronize the clocks'),
  PEER_MTU_MISMATCH: error('Set the MTU of both interfaces to that of the network'),
  UDP_BLOCKED: warning('Allow the p2p port for UDP, or set p2p.udp to false'),
  UDP_DEGRADED: warning('Free the p2p port for UDP, and allow it on every node'),
  CLOCK_SKEWED: warning('Synchronize the clocks with NTP'),
  CLOCK_WRONG: error('Synchronize the clocks with NTP'),
  NODE_CLONED: error('Set a unique node.name on the copy'),
  NODE_NAME_DUPLICATE: warning('Set a unique node.name on each node'),
  NODE_REVOKED: error('Run starling node forget on a server, and join again with a valid token'),
  SERVERS_UNREACHABLE: error('Start a server, and allow its port in the firewall'),
  SERVER_DOWN: warning('Start that server, or allow its port in the firewall'),
  SERVERS_DIVERGED: warning('Use the same token and settings on all servers'),

  CERTIFICATE_EXPIRING: warning('Renew the certificate, or rotate its CA'),
  CERTIFICATE_INVALID: error('Issue a valid certificate, or correct the system clock'),
  CERTIFICATE_MISSING: warning('Start the node'),
  CERTIFICATE_RENEWAL_FAILED: warning('Restore access to the reported files'),
  KUBELET_KEY_SHARED: warning("Upgrade K3s or RKE2, and regenerate the kubelet's keys"),
  PRIVATE_NOT_SET: warning('Set the chart value private to credentials'),
  PRIVATE_SETTING_DIFFERS: warning('Set the same values of private and public on every node'),
  PRIVATE_ENTRY_UNMATCHED: warning('Correct or remove the entry in private'),
  PRIVATE_UNVERIFIED: warning('Configure Starling with the same proxy and CA as containerd'),
  PRIVATE_NODE_CREDENTIALS: warning('Add the registry to public.repositories, which makes its images public'),
  PRIVATE_EXPOSED: warning('Cover the images with private, and require credentials at every endpoint'),
  PRIVATE_UNENFORCEABLE: error('Configure only endpoints that require credentials for that registry'),
  PRIVATE_NOT_SERVED: warning('Connect containerd to the TLS listener'),
  CREDENTIALS_AT_RISK: warning('Set transfer.mode to proxy'),
  EMBEDDED_MIRROR_ON: warning('Run starling check, and then turn off embedded-registry in K3s or RKE2'),
  EMBEDDED_MIRROR_NEEDED: warning('Apply the reported fix before you turn off the embedded mirror'),
  PROXY_IGNORED: warning('Upgrade to Node.js 24.5 or later'),

  PULL_FAILING: warning(
    "Check the image's name, the pod's imagePullSecrets and the registry; if that is broken, see kubectl starling outage",
  ),
  OUTAGE_DECLARED: warning('Run kubectl starling outage with --end once the registry works'),
  REGISTRY_UNREACHABLE: warning("Check the registry, and Starling's DNS and proxy settings"),
  REGISTRY_HOSTS_UNKNOWN: warning("Run starling configure, or list containerd's hosts under endpoint"),
  REGISTRY_BLOCKED: warning("Remove the block from Starling's settings, unless it is intended"),
  REGISTRY_LIMIT_REACHED: warning('List the important registries under mirrors'),
  TAGS_UNCHECKED: warning('Set the chart value resolveTags to current'),
  TAG_DISPUTED: warning('Pull the tag again on outdated nodes, or set resolveTags to current'),
  BLOB_CORRUPT: warning('Remove the image, and pull it again'),
  PEER_QUARANTINED: warning('Repair that node, and run starling peers release'),
  NODE_QUARANTINED: warning('Repair this node, and run starling peers release on the reporting node'),
  IMPORT_HIDES_TAG: warning('Remove the imported name on that node once the registry has the right build'),
  IMPORT_FAILED: warning('Correct or remove the file in the images directory'),
  IMPORT_WAITING: warning('Pull the image on any node, or import an archive of it'),
  IMPORT_LOST: warning('Touch the file to import it again'),
  IMPORT_UNAVAILABLE: error('Start a node that had the image, import it again, or remove it'),
  IMPORT_COPIES_MISSING: error('Add nodes or disk space, or import it with fewer copies'),
  IMPORT_LAST_COPY: warning('Wait for the cluster to restore the copies'),
  IMPORT_OUTDATED: error('Free disk space on that node, or run kubectl starling import --repair'),
  IMPORT_UNRECORDED: warning('Run kubectl starling import --repair'),
  COPIES_MISSING: warning('Add nodes or disk space, or change keepUsed or keep'),
  PRIVATE_COPY_EXPOSED: error('Free disk space, or remove the image from that node'),
  LAST_COPY_LOST: warning('Restore the nodes or the space, and run the image again if you need it'),
  IMAGE_WITHDRAWN: warning('Restore the image in its registry, or run remove with --all-builds'),
} as const

export type ProblemCode = keyof typeof problemCatalog
export const problemCodes = Object.keys(problemCatalog) as readonly ProblemCode[]

/** The codes that have the severity `S`. */
export type CodeOf<S extends Severity> = {
  [Code in ProblemCode]: (typeof problemCatalog)[Code]['severity'] extends S ? Code : never
}[ProblemCode]

export const problemSchema = object(
  {
    code: choice(...problemCodes),
    severity: choice(...severities),
    /** One line with the actual values. Its wording may change with any version. */
    message: text,
    fix: text,
  },
  'Problem',
)

/** One occurrence of a problem. */
export interface Problem extends TypeOf<typeof problemSchema> {}

/** Creates a problem. A message of several lines, such as a file's list of errors, is joined into one line. */
export function problem(code: ProblemCode, message: string): Problem {
  const { severity, fix } = problemCatalog[code]
  return { code, severity, message: message.replaceAll('\n', '; '), fix }
}

/** Returns one problem for each message that is defined. */
export function problemsOf(code: ProblemCode, ...messages: readonly (string | undefined)[]): Problem[] {
  return messages.flatMap((message) => (message === undefined ? [] : problem(code, message)))
}
