// The catalog of problems that status, check, the dashboard, the log and the metrics report. A released code keeps its
// meaning. docs/reference/problems.md lists the same entries.

import { advice, wordedFor } from './advice.ts'
import { choice, list, object, optional, type TypeOf, text } from './api/shape.ts'
import { problemSummaries } from './problem-summaries.ts'
import { limitRemedies } from './rate-limit.ts'
import { someOf } from './some-of.ts'

/** `error`: pulls, sharing or the protection of images fail now. `warning`: they are degraded or at risk. */
export const severities = ['error', 'warning'] as const
export type Severity = (typeof severities)[number]

/** A fix that names a command or a setting is a function, which uses `advice`. `node` has the problem, and defaults to this one. */
type Fix = string | ((node?: string) => string)

export const capitalized = (text: string) => text.replace(/^./, (first) => first.toUpperCase())

function entry<S extends Severity>(severity: S, fix: Fix) {
  const fixOn = (node?: string) =>
    typeof fix === 'string' ? fix : capitalized(wordedFor(node, () => fix(node)))
  return {
    severity,
    fixOn,
    get fix() {
      return fixOn()
    },
  }
}

const error = (fix: Fix) => entry('error', fix)
const warning = (fix: Fix) => entry('warning', fix)
const { command, configure, either, key, mirror, plugin, restart, set } = advice

const configPathFix = () =>
  `Set containerd's config_path to only the directory of ${key('certsDir')}, and restart containerd`
const discardFix = () => `To keep the layers of later pulls, ${set({ retainLayers: true })}`

/** The severity and general fix of each problem. An occurrence replaces a fix that lacks its names, or that cannot help it. */
export const problemCatalog = {
  CONFIG_REJECTED: error(() =>
    either({
      pod: `Correct the reported value with ${plugin('install --set KEY=VALUE')}`,
      host: 'Correct the file at the reported position',
    }),
  ),
  CONFIG_INEFFECTIVE: warning('Correct or remove the setting'),
  CONFIG_OUTDATED: error('Wait up to two minutes for the kubelet to update the file'),
  RESTART_REQUIRED: warning(restart),
  NODE_NOT_RUNNING: warning(() =>
    either({
      pod: 'Wait until the pod has started',
      host: "Use the account of Starling's service, or run systemctl start starling",
    }),
  ),
  NODE_NOT_READY: error("Wait for the node to start; if that takes minutes, read Starling's log there"),
  SHARING_OFF: warning(
    () =>
      `${either({ pod: 'To', host: 'Enable embedded-registry on any servers; to' })} share every registry, ${mirror('*')}`,
  ),
  SHARING_PAUSED: warning('Wait a few seconds'),
  SHARING_FAILED: error('Remove the reported cause; the node retries automatically'),
  PORT_UNAVAILABLE: error(
    () =>
      `Free the port, or change ${either({ pod: key('ports'), host: `p2p.listen or ${key('registry.listen')}` })}`,
  ),
  PORT_NOT_LISTENING: warning(restart),
  BOOT_ENTRY_UNAVAILABLE: warning(
    () =>
      `Free the port, or ${either({ pod: `run ${plugin('boot-config')}`, host: 'correct the files in boot.dir' })}; the node retries automatically`,
  ),
  BOOT_ENTRY_UNREACHABLE: warning(
    () => `Open the boot port between the nodes, or choose another address with ${plugin('boot-config')}`,
  ),
  BOOT_KEY_REJECTED: warning(
    () => `Replace the node pool's settings with the output of ${plugin('boot-config')}`,
  ),
  DISK_LOW: warning('Remove unused images, or enlarge the disk'),
  DISK_FULL: error('Remove unused images, or enlarge the disk'),
  CPU_THROTTLED: warning(
    () =>
      `Raise the CPU limit; for example, ${either({ pod: set({ 'resources.limits.cpu': 2 }), host: 'run systemctl set-property starling CPUQuota=200%' })}`,
  ),
  CPU_CONTENDED: warning(
    () =>
      `Raise Starling's share of the CPU; for example, ${either({ pod: set({ 'resources.requests.cpu': '500m' }), host: 'run systemctl set-property starling CPUWeight=500' })}`,
  ),
  PROGRAM_MISSING: warning(() => `Run ${plugin('install')}`),
  OWN_IMAGE_MISSING: warning('Pull or import the image on that node'),
  PODS_UNREADABLE: warning("Check the API server and Starling's ClusterRole; the node retries automatically"),
  CHECK_FAILED: error((node) => `Remove the reported cause, and run ${command('check', node)}`),

  STORE_UNAVAILABLE: error(
    () => `Start containerd, or correct ${key(either({ pod: 'store.socket', host: 'store' }))}`,
  ),
  CONTENT_UNREADABLE: warning(
    (node) => `Correct ${key('store.contentPath')}, or grant access to that directory and ${restart(node)}`,
  ),
  CONTAINERD_CONFIG_INVALID: error("Correct containerd's config.toml, and restart containerd"),
  CONTAINERD_RESTART_REQUIRED: warning('Restart containerd'),
  CRI_DISABLED: warning('Remove CRI from disabled_plugins, and restart containerd'),
  CONFIG_PATH_WRONG: error(configPathFix),
  CONFIG_PATH_UNCERTAIN: warning(configPathFix),
  MIRRORS_CONFLICT: error(
    () =>
      `Move containerd's registry.mirrors to ${key('mirrors')}, and its TLS sections to ${key('configs')}`,
  ),
  HOSTS_BROKEN: error((node) => `Repair or remove the reported file, and ${configure(node)}`),
  HOSTS_OUTDATED: error(configure),
  HOSTS_INCOMPLETE: warning('Add the mirror for the reported registries'),
  HOSTS_EDIT_DISCARDED: warning(
    'Edit only lines without a "# starling" mark, or replace the complete file with your own',
  ),
  HOSTS_REPLACED: warning(
    () =>
      `Let that program copy the file only when its source changes, or move its settings to ${key('mirrors')}`,
  ),
  MIRROR_UNREACHABLE: error(
    "Add the mirror's address to containerd's NO_PROXY, and check the certificates and the firewall",
  ),
  MIRROR_BYPASSED: warning("Add the mirror to containerd's registry configuration, and restart containerd"),
  LAYERS_DISCARDED: error(discardFix),
  LAYERS_MISSING: warning(discardFix),
  LAZY_SNAPSHOTTER: warning(
    () => `Use a snapshotter that downloads layers, or ${set({ 'transfer.lazyPulls': true })}`,
  ),
  UNPACKING_UNSAFE: warning('Upgrade containerd, or set max_concurrent_unpacks = 1 in its config.toml'),
  PINS_UNSUPPORTED: warning('Upgrade containerd'),

  NO_PEERS: error(
    () =>
      `Start another node, ${either({ pod: '', host: `list it under ${key('bootstrap')}, ` })}and allow the p2p port for TCP and UDP`,
  ),
  BOOTSTRAP_INCOMPLETE: warning(() => `List running nodes under ${key('bootstrap')}`),
  PEER_DOWN: warning('Check the machine and the Starling log of that node'),
  NODE_MISSING: warning("Check that node's pod and its log, or delete a Node that no longer exists"),
  PEER_OUTDATED: error('Upgrade Starling on the reported nodes'),
  PEER_PORT_BLOCKED: error('Allow the registry and p2p ports between the nodes'),
  PEER_PSK_MISMATCH: error('Use the same PSK on all nodes'),
  PEER_CERTIFICATE_REJECTED: error('Issue valid certificates from one CA, and synchronize the clocks'),
  PEER_MTU_MISMATCH: error('Set the MTU of both interfaces to that of the network'),
  UDP_BLOCKED: warning(() => `Allow the p2p port for UDP, or ${set({ 'p2p.udp': false })}`),
  UDP_DEGRADED: warning('Free the p2p port for UDP, and allow it on every node'),
  CLOCK_SKEWED: warning('Synchronize the clocks with NTP'),
  CLOCK_WRONG: error('Synchronize the clocks with NTP'),
  NODE_CLONED: error(() => `Give the copy a unique ${either({ pod: 'Node name', host: key('node.name') })}`),
  NODE_NAME_DUPLICATE: warning(
    () => `Give each node a unique ${either({ pod: 'Node name', host: key('node.name') })}`,
  ),
  NODE_REVOKED: error(
    (node = 'NODE') => `On a server, run starling node forget ${node}, and join again with a valid token`,
  ),
  SERVERS_UNREACHABLE: error('Start a server, and allow its port in the firewall'),
  SERVER_DOWN: warning('Start that server, or allow its port in the firewall'),
  SERVERS_DIVERGED: warning('Use the same token and settings on all servers'),

  CERTIFICATE_EXPIRING: warning('Renew the certificate, or rotate its CA'),
  CERTIFICATE_INVALID: error('Issue a valid certificate, or correct the system clock'),
  CERTIFICATE_MISSING: warning('Start the node'),
  CERTIFICATE_RENEWAL_FAILED: warning('Restore access to the reported files'),
  KUBELET_KEY_SHARED: warning("Upgrade K3s or RKE2, and regenerate the kubelet's keys"),
  PRIVATE_NOT_SET: warning(() => set({ private: 'credentials' })),
  PRIVATE_SETTING_DIFFERS: warning('Set the same values of private and public on every node'),
  PRIVATE_ENTRY_UNMATCHED: warning(() => `Correct or remove that entry of ${key('private')}`),
  PRIVATE_UNVERIFIED: warning('Configure Starling with the same proxy and CA as containerd'),
  PRIVATE_NODE_CREDENTIALS: warning(
    () => `Add the registry to ${key('public.repositories')}, which makes its images public`,
  ),
  PRIVATE_EXPOSED: warning(
    () => `Require credentials at every endpoint, and ${set({ private: 'credentials' })}`,
  ),
  PRIVATE_UNENFORCEABLE: error('Configure only endpoints that require credentials for that registry'),
  PRIVATE_NOT_SERVED: warning('Connect containerd to the TLS listener'),
  EMBEDDED_MIRROR_ON: warning(
    (node) => `Run ${command('check', node)}, and then turn off embedded-registry in K3s or RKE2`,
  ),
  EMBEDDED_MIRROR_NEEDED: warning('Apply the reported fix before you turn off the embedded mirror'),

  PULL_FAILING: warning((node) => `Run ${command('explain IMAGE', node)}`),
  OUTAGE_DECLARED: warning(() => `Once the registry works, run ${command('outage REGISTRY --end')}`),
  REGISTRY_UNREACHABLE: warning('Check the registry, and the network between it and the node'),
  REGISTRY_STALLED: warning(
    'If the stall lasts, check the registry, any cache in front of it, and the network to them',
  ),
  REGISTRY_RATE_LIMITED: warning(capitalized(limitRemedies)),
  REGISTRY_HOSTS_UNKNOWN: warning(
    (node) => `List containerd's hosts as endpoint under ${key('mirrors')}, or ${configure(node)}`,
  ),
  REGISTRY_BLOCKED: warning(
    () =>
      `Unless the block is intended, ${set({ blockedRegistries: null, 'disable-default-registry-endpoint': null })}`,
  ),
  REGISTRY_LIMIT_REACHED: warning(() => `List the important registries under ${key('mirrors')}`),
  TAG_DISPUTED: warning(() => `Pull the tag again on outdated nodes, or ${set({ resolveTags: 'current' })}`),
  BLOB_CORRUPT: warning('Remove the image, and pull it again'),
  PEER_QUARANTINED: warning((node) => `Repair that peer, and run ${command('peers release PEER', node)}`),
  NODE_QUARANTINED: warning(
    (node = 'NODE') =>
      `Repair this node, and release it on the reporting peer with ${command(`peers release ${node}`, 'PEER')}`,
  ),
  OLD_BUILD_SERVED: warning(
    () => `Once the registry serves the new build, run ${command('spread IMAGE')}, and restart the pods`,
  ),
  IMPORT_FAILED: warning('Correct or remove the file in the images directory'),
  IMPORT_WAITING: warning('Pull the image on any node, or import an archive of it'),
  IMPORT_LOST: warning('Touch the file to import it again'),
  IMPORT_UNAVAILABLE: error('Start a node that had the image, import it again, or remove it'),
  IMPORT_COPIES_MISSING: error('Add nodes or disk space, or import it with fewer copies'),
  IMPORT_LAST_COPY: warning('Wait for the cluster to restore the copies'),
  IMPORT_OUTDATED: error(() => `Free disk space on that node, or run ${plugin('import --repair')}`),
  CONTAINER_OUTDATED: warning('Restart the pods'),
  IMPORT_UNRECORDED: warning(() => `Run ${plugin('import --repair')}`),
  COPIES_MISSING: warning(() => `Add nodes or disk space, or change ${key('keepUsed')} or ${key('keep')}`),
  COPYING_FAILED: warning(
    "Remove the reported cause, and check that node's log; the node retries automatically",
  ),
  PRIVATE_COPY_EXPOSED: error('Free disk space on that node, which otherwise gives up the copy'),
  CATALOG_LARGE: warning('Raise the memory limit, or keep used images for a shorter period'),
  KEEPING_BEHIND: warning(
    () => `Delete unused images later, or list short-lived ones in ${key('keepUsed.exclude')}`,
  ),
  LAST_COPY_LOST: warning(
    () => `Restore the nodes or the space and use the image again, or run ${command('remove IMAGE')}`,
  ),
  IMAGE_WITHDRAWN: warning(
    () =>
      `After a brief fault of the registry, wait: Starling checks again. Otherwise restore the image in its registry, or run ${command('remove IMAGE --all-builds')}`,
  ),
} as const

export type ProblemCode = keyof typeof problemCatalog
export const problemCodes = Object.keys(problemCatalog) as readonly ProblemCode[]

/** The codes that have the severity `S`. */
export type CodeOf<S extends Severity> = {
  [Code in ProblemCode]: (typeof problemCatalog)[Code]['severity'] extends S ? Code : never
}[ProblemCode]

export const maxProblemPods = 100
export const podName = object({ namespace: text, name: text }, 'PodName')

/** The fields by which the views group and show a problem. No view derives them from the message. */
export const problemParts = {
  /** The problem in a few words. */
  summary: text,
  /** Its reason, with the actual values. */
  cause: text,
  /** The registry whose outage, rate limit or stall causes the problem. */
  registry: optional(text),
  /** For `PULL_FAILING`: all images that fail for this reason. */
  images: optional(list(text)),
  /** The pods that the problem affects, up to 100. Absent unless Starling may list pods. */
  pods: optional(list(podName)),
  /** For `PULL_FAILING`: up to 100 objects that the fix concerns, such as `secret shop/pull`. The fix ends with some of them, in parentheses. */
  subjects: optional(list(text)),
  /** For `PEER_DOWN`: the ID of that peer. */
  peerId: optional(text),
}

export const problemSchema = object(
  {
    code: choice(...problemCodes),
    severity: choice(...severities),
    /** One line with the actual values. Its wording may change with any version. */
    message: text,
    fix: text,
    ...problemParts,
  },
  'Problem',
)

/** One occurrence of a problem. */
export interface Problem extends TypeOf<typeof problemSchema> {}

/** A string is the cause, and gets the code's general summary. */
export type ProblemFinding = string | { readonly summary: string; readonly cause: string }

/** Separates an occurrence's own summary from its cause in the message. */
export const causeSeparator = ': '

/**
 * Creates a problem. A cause of several lines, such as a file's list of errors, is joined into one line.
 * @param ownFix replaces the general fix. It also ends the message, because `check` and events show only that.
 */
export function problem(code: ProblemCode, finding: ProblemFinding, ownFix?: string): Problem {
  const { severity, fix } = problemCatalog[code]
  const isGeneral = typeof finding === 'string'
  const summary = isGeneral ? problemSummaries[code] : finding.summary
  const cause = (isGeneral ? finding : finding.cause).replaceAll('\n', '; ')
  const message = isGeneral ? cause : summary + causeSeparator + cause
  return ownFix === undefined
    ? { code, severity, message, summary, cause, fix }
    : { code, severity, message: `${message}; ${ownFix}`, summary, cause, fix: capitalized(ownFix) }
}

/** The summary of `PULL_FAILING`. */
export const cannotPull = (images: readonly string[]): string => `containerd cannot pull ${someOf(images, 3)}`

/** Ends a fix with the objects that it concerns. */
export const withSubjects = (fix: string, subjects: readonly string[]): string =>
  subjects.length === 0 ? fix : `${fix} (${someOf(subjects)})`

/** The index at which a problem's fix begins in its message, if the message ends with it. */
export function fixIndexOf({ message, fix }: Problem): number | undefined {
  return capitalized(message.slice(-fix.length)) === fix ? message.length - fix.length : undefined
}

/** Returns one problem for each finding that is defined. */
export function problemsOf(
  code: ProblemCode,
  ...findings: readonly (ProblemFinding | undefined)[]
): Problem[] {
  return findings.flatMap((finding) => (finding === undefined ? [] : problem(code, finding)))
}
