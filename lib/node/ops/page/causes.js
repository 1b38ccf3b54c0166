// The dashboard and `starling status --cluster` both show one entry for each cause, with this module.

import { lostText } from './image-words.js'
import { groupProblems, podsOf } from './problem-groups.js'
import { noFailureText, unwatchedNodes } from './unwatched.js'
import { counted, someOf } from './words.js'

/** @import { ClusterHealthView, ClusterUpstreamView, NodeHealthView } from '../../../base/core/activity-view.ts' */
/** @import { StatusView } from '../../../base/core/ops-view.ts' */
/** @import { Finding } from './problem-groups.js' */

/**
 * @typedef {object} Failure the images that fail for one reason
 * @property {string[]} images
 * @property {string[]} pods as `NAMESPACE/NAME`
 * @property {string[]} nodes
 * @property {string} reason
 * @property {string} fix
 */

/**
 * @typedef {object} Cause
 * @property {string} code a problem code, or empty
 * @property {'error' | 'warning'} severity
 * @property {string} title
 * @property {string} [registry] the registry that is down
 * @property {readonly string[]} nodes the nodes that report it, unless they `areDown`
 * @property {boolean} [areDown]
 * @property {string[]} [pods] the pods on nodes that are down, as `NAMESPACE/NAME`
 * @property {string[]} details
 * @property {string[]} fixes
 * @property {Failure[]} failures
 */

/** @typedef {Omit<NodeHealthView['problems'][number], 'count' | 'further' | 'omitted'> & Finding & { name: string }} Report */

/** An outage's entry states these in its own words. */
const impliedCodes = ['REGISTRY_UNREACHABLE', 'PRIVATE_UNVERIFIED', 'PULL_FAILING']

/** An entry lists this many variants of a summary or a cause. */
const maxVariants = 5
const maxSubjects = 12

/** A node diagnoses only the peers that have failed last. */
const undiagnosed = 'no node reports its cause'

/** @param {Pick<Cause, 'title'> & Partial<Cause>} given @returns {Cause} */
const cause = (given) => ({
  code: '',
  severity: 'warning',
  nodes: [],
  details: [],
  fixes: [],
  failures: [],
  ...given,
})

/** @param {Iterable<string>} texts */
const distinct = (texts) => [...new Set(texts)].sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
const namesOf = (/** @type {readonly { name: string }[]} */ all) => distinct(all.map(({ name }) => name))
/** A first word with other characters than letters may be a name, which keeps its case. */
const asTitle = (/** @type {string} */ text) =>
  text.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase())
const forPods = (/** @type {readonly string[]} */ pods) =>
  pods.length > 0 ? ` for ${counted(new Set(pods).size, 'pod')}` : ''
const isDown = (/** @type {NodeHealthView} */ node) => node.unknownReason === 'down'
const downIn = (/** @type {ClusterHealthView} */ { upstreams }) =>
  upstreams.filter(({ state }) => state === 'down')

/**
 * Every problem of the cluster, grouped by its cause. Errors and causes that fail pulls come first.
 * @param {ClusterHealthView} cluster
 * @param {(time: string) => string} timeText
 * @returns {Cause[]}
 */
export function causesOf(cluster, timeText) {
  const { nodes } = cluster
  const down = downIn(cluster)
  // A stall is the first sign of any fault of a registry, so the registry's state in the cluster decides its entry.
  const { stalls = [], reports = [] } = Object.groupBy(reportsOf(nodes), ({ code }) =>
    code === 'REGISTRY_STALLED' ? 'stalls' : 'reports',
  )
  const byOutage = Map.groupBy(reports, (one) => down.find(({ registry }) => registry === one.registry))
  const { failing = [], others = [] } = Object.groupBy(byOutage.get(undefined) ?? [], ({ images }) =>
    images ? 'failing' : 'others',
  )
  const byCode = [...Map.groupBy(others, ({ code }) => code).values()].flatMap((same) =>
    causesOfCode(same, cluster.upstreams),
  )
  return [
    ...down.map((view) => outageCause(view, byOutage.get(view) ?? [], failing, timeText)),
    ...cluster.upstreams.filter(({ state }) => state === 'stalled').map((view) => stallCause(view, stalls)),
    ...downCauses(nodes.filter(isDown)),
    ...lostCauses(cluster),
    // A full disk precedes the pulls that it fails.
    ...byCode.filter(({ code }) => code === 'DISK_FULL'),
    ...pullCauses(failuresOf(failing)),
    ...byCode.filter(({ code }) => code !== 'DISK_FULL'),
    ...unknownCauses(nodes),
  ].sort((a, b) => Number(isUrgent(b)) - Number(isUrgent(a)))
}

/** @param {Cause} cause */
export const isUrgent = ({ severity, failures }) => severity === 'error' || failures.length > 0

/**
 * The occurrences that the live nodes describe.
 * @param {readonly NodeHealthView[]} nodes
 * @returns {Report[]}
 */
function reportsOf(nodes) {
  return nodes
    .filter((node) => !isDown(node))
    .flatMap(({ name, problems }) =>
      problems.flatMap(({ code, severity, count, omitted = 0, further = [], ...first }) =>
        (omitted < count ? [first, ...further] : []).map((one) => ({ code, severity, name, ...one })),
      ),
    )
}

/**
 * @param {ClusterUpstreamView} view
 * @param {readonly Report[]} reports the problems that follow from the outage
 * @param {readonly Report[]} elsewhere the failing pulls that have another cause
 * @param {(time: string) => string} timeText
 */
function outageCause(view, reports, elsewhere, timeText) {
  const { registry, since, nodes, upNodes, reason = '', servedPulls, servedPrivatePulls } = view
  const failures = failuresOf(reports.filter(({ images }) => images))
  const explained = new Set([...reports, ...elsewhere].flatMap(({ images = [] }) => images))
  const images = view.failingPulls.filter((image) => !explained.has(image))
  if (images.length > 0)
    failures.push({
      images,
      pods: [],
      nodes: [],
      reason: 'a shortened report omits the reason',
      fix: "Run status on the pod's node",
    })
  const notes = reports.filter(({ code }) => !impliedCodes.includes(code))
  const privately =
    servedPrivatePulls > 0 ? `, ${servedPrivatePulls.toLocaleString('en')} of them private` : ''
  const proxyAdvice = view.mayNeedProxy
    ? '; if containerd reaches it through a proxy, set the same HTTPS_PROXY for Starling'
    : ''
  const retryAdvice = failures.some(({ pods }) => pods.length > 0)
    ? '; then delete the failing pods to retry at once'
    : ''
  return cause({
    code: 'REGISTRY_UNREACHABLE',
    registry,
    title: `${registry} is down${since === undefined ? '' : ` since ${timeText(since)}`}`,
    nodes,
    details: [
      ...(reason === '' ? [] : [reason]),
      ...waitingLines([view]),
      ...(upNodes > 0 ? [`${counted(upNodes, 'other node')} last saw it up`] : []),
      `the cluster has served ${counted(servedPulls, 'pull')} without it${privately}`,
      ...distinct(notes.map((note) => note.cause)),
    ],
    fixes: [
      `Restore the registry, or the network to it${proxyAdvice}${retryAdvice}`,
      ...distinct(notes.map(({ fix }) => fix)),
    ],
    failures,
  })
}

/** @param {readonly ClusterUpstreamView[]} views */
function waitingLines(views) {
  const images = views.flatMap(({ waitingPulls = [] }) => waitingPulls)
  return images.length === 0 ? [] : [`these pulls wait for it: ${someOf(images)}`]
}

/**
 * @param {ClusterUpstreamView} view
 * @param {readonly Report[]} stalls
 */
const stallCause = (view, stalls) =>
  cause({
    code: 'REGISTRY_STALLED',
    title: `${view.registry} is stalled`,
    nodes: view.nodes,
    details: waitingLines([view]),
    fixes: stalls.slice(0, 1).map(({ fix }) => fix),
  })

/**
 * @param {readonly Report[]} reports of `PULL_FAILING`
 * @returns {Failure[]} those with the most images first
 */
function failuresOf(reports) {
  return [...Map.groupBy(reports, (one) => one.cause)]
    .map(([reason, same]) => ({
      images: distinct(same.flatMap(({ images = [] }) => images)),
      pods: distinct(same.flatMap(podsOf)),
      nodes: namesOf(same),
      reason,
      fix: sharedFix(same),
    }))
    .sort((a, b) => b.images.length - a.images.length)
}

/**
 * The nodes' fixes for one reason differ in their subjects, and in the node that a command names.
 * @param {readonly Report[]} same
 */
function sharedFix(same) {
  const { fix = '', subjects } = same.find((one) => one.subjects) ?? same[0] ?? {}
  if (subjects === undefined) return fix
  const all = distinct(same.flatMap((one) => one.subjects ?? []))
  return `${fix.slice(0, fix.lastIndexOf(' ('))} (${someOf(all, maxSubjects)})`
}

/** @param {Failure[]} failures */
function pullCauses(failures) {
  const { size } = new Set(failures.flatMap(({ images }) => images))
  const title = `${counted(size, 'image')} cannot be pulled${forPods(failures.flatMap(({ pods }) => pods))}`
  return size === 0 ? [] : [cause({ code: 'PULL_FAILING', title, failures })]
}

/** @param {ClusterHealthView} cluster */
function lostCauses(cluster) {
  const title = lostText(cluster).replace(/\.$/, '')
  const details = [
    'their last holders are absent, so a pull needs the registry; the list of images names them first',
  ]
  const fixes = ['Restart the nodes that had them, or pull them again']
  return title === '' ? [] : [cause({ title, details, fixes })]
}

/**
 * One entry for each next step.
 * @param {readonly NodeHealthView[]} down
 */
function downCauses(down) {
  const described = down.map(({ name, finding, pods = [], problems: [missing] }) => ({
    name,
    pods: podsOf({ pods }),
    code: missing?.code ?? 'PEER_DOWN',
    summary: finding?.summary ?? name,
    reason:
      finding?.cause ?? (missing ? 'it has a Starling pod, but is not a live cluster member' : undiagnosed),
    fix: (finding ?? missing)?.fix ?? 'Check that machine and its Starling log',
  }))
  return [...Map.groupBy(described, ({ fix }) => fix)].map(([fix, same]) =>
    cause({
      code: same[0]?.code ?? '',
      severity: 'error',
      title:
        same.length === 1 ? `The node ${same[0]?.name} is down` : `${counted(same.length, 'node')} are down`,
      nodes: same.length === 1 ? [] : namesOf(same),
      areDown: true,
      pods: distinct(same.flatMap(({ pods }) => pods)),
      details: [...Map.groupBy(same, ({ reason }) => reason)].flatMap(([reason, all]) =>
        all.length > 2
          ? `each of ${someOf(namesOf(all), maxVariants)}: ${reason}`
          : all.map(({ summary }) => `${summary}: ${reason}`),
      ),
      fixes: [fix],
    }),
  )
}

/**
 * One entry for each group. If the nodes' texts differ, each text names its nodes.
 * @param {readonly Report[]} reports with the same code
 * @param {readonly ClusterUpstreamView[]} upstreams
 */
function causesOfCode(reports, upstreams) {
  const { code = '', severity = 'warning' } = reports[0] ?? {}
  const { groups, others } = groupProblems(reports)
  const causes = groups.map((all) => {
    const [title = '', ...details] = [...variantLines(all, 'summary'), ...variantLines(all, 'cause')]
    const faulty = upstreams.filter(
      ({ registry, state }) => state !== 'stalled' && all.some((one) => one.registry === registry),
    )
    details.push(...waitingLines(faulty))
    const variants = [...Map.groupBy(all, (one) => `${one.summary} ${one.cause}`).values()].slice(
      0,
      maxVariants,
    )
    // The fixes of one variant differ at most in the node that a command names.
    const fixes = [...new Set(variants.flatMap(([first]) => first?.fix ?? []))]
    const pods = distinct(all.flatMap(podsOf))
    const affected = pods.length > 0 && { pods }
    return cause({ code, severity, title: asTitle(title), nodes: namesOf(all), details, fixes, ...affected })
  })
  if (others.length === 0) return causes
  const title = `${counted(others.length, 'similar problem')} with other details`
  return [
    ...causes,
    cause({ code, severity, title, nodes: namesOf(others), fixes: ['Run status on those nodes'] }),
  ]
}

/**
 * @param {readonly Report[]} reports
 * @param {keyof Finding} part
 */
function variantLines(reports, part) {
  const variants = [...Map.groupBy(reports, (one) => one[part])].filter(([text]) => text !== '')
  if (variants.length < 2) return variants.map(([text]) => text)
  const others = variants.slice(maxVariants).flatMap(([, same]) => same)
  return [
    ...variants.slice(0, maxVariants).map(([text, same]) => `${text} (${someOf(namesOf(same))})`),
    ...(others.length > 0 ? [`${others.length} more on ${someOf(namesOf(others))}`] : []),
  ]
}

/**
 * States what the reports lack.
 * @param {readonly NodeHealthView[]} nodes
 */
function unknownCauses(nodes) {
  const names = namesOf(nodes.filter(({ unknownReason }) => unknownReason === 'no-response'))
  const title = 'Health unknown: no response to the health query'
  const fixes = ['Check the CPU load and the Starling log there']
  const silent = names.length === 0 ? [] : [cause({ title, nodes: names, fixes })]
  const omissions = nodes.flatMap(({ name, problems, omittedCodes = 0 }) => [
    ...problems.flatMap(({ code, severity, omitted }) => (omitted ? { name, code, severity, omitted } : [])),
    ...(omittedCodes > 0 ? [{ name, code: 'others', severity: 'warning', omitted: omittedCodes }] : []),
  ])
  const [first] = omissions
  if (first === undefined) return silent
  const total = omissions.reduce((sum, { omitted }) => sum + omitted, 0)
  const shortened = cause({
    severity: omissions.some(({ severity }) => severity === 'error') ? 'error' : 'warning',
    title: `Shortened reports omit the details of ${counted(total, 'problem')}`,
    nodes: namesOf(omissions),
    details: [distinct(omissions.map(({ code }) => code)).join(', ')],
    fixes: [
      `Run starling status on each of those nodes, or in Kubernetes kubectl starling status --node ${first.name}`,
    ],
  })
  return [...silent, shortened]
}

/**
 * Sentences that only count: the registries that are down, limited or stalled, the nodes that are down, each empty if none is, and whether pulls work.
 * @param {ClusterHealthView} cluster
 */
export function incidentWords(cluster) {
  const down = downIn(cluster)
  const limited = cluster.upstreams.filter(({ state }) => state === 'rate-limited')
  const stalled = cluster.upstreams.filter(({ state }) => state === 'stalled')
  const waiting = cluster.upstreams.flatMap(({ waitingPulls = [] }) => waitingPulls)
  const downNodes = cluster.nodes.filter(isDown).length
  const pods = reportsOf(cluster.nodes).flatMap((one) => (one.images ? podsOf(one) : []))
  const images = new Set([
    ...cluster.upstreams.flatMap(({ failingPulls }) => failingPulls),
    ...reportsOf(cluster.nodes).flatMap(({ images = [] }) => images),
  ])
  const countWith = (/** @type {string} */ code) =>
    cluster.nodes.filter(({ problems }) => problems.some((one) => one.code === code)).length
  const [failing, full] = [countWith('PULL_FAILING'), countWith('DISK_FULL')]
  const served = [...down, ...limited].reduce((sum, { servedPulls }) => sum + servedPulls, 0)
  const isShortened =
    unwatchedNodes(cluster).length > 0 ||
    cluster.nodes.some(({ problems }) =>
      problems.some(({ code, omitted }) => code === 'PULL_FAILING' && omitted),
    )
  const what =
    images.size > 0
      ? `${isShortened ? 'At least ' : ''}${counted(images.size, 'image')} cannot be pulled${forPods(pods)}`
      : 'Pulls fail'
  const isFailing = images.size + failing > 0
  // Without the list of pods, Starling does not see a pull that fails inside containerd.
  const calm =
    waiting.length > 0 ? `Pulls of ${counted(waiting.length, 'image')} are waiting.` : noFailureText(cluster)
  const otherwise = full > 0 ? `Pulls may fail on ${counted(full, 'node')} with a full disk.` : calm
  const state = isFailing ? `${what}${failing > 0 ? ` on ${counted(failing, 'node')}` : ''}.` : otherwise
  return {
    registries: [
      ...(down.length === 0 ? [] : [`${counted(down.length, 'registry is', 'registries are')} down.`]),
      ...(limited.length === 0
        ? []
        : [`${counted(limited.length, 'registry has', 'registries have')} a rate limit.`]),
      ...(stalled.length === 0
        ? []
        : [`${counted(stalled.length, 'registry is', 'registries are')} stalled.`]),
    ].join(' '),
    nodes: downNodes === 0 ? '' : `${counted(downNodes, 'node is', 'nodes are')} down.`,
    pulls:
      served > 0 && !isFailing && full === 0
        ? `${state} The cluster has served ${counted(served, 'pull')}.`
        : state,
    isFailing,
    isDiskFull: full > 0,
  }
}

/**
 * Presents a node that has no view of the cluster as a cluster of one.
 * @param {StatusView} status
 * @returns {ClusterHealthView}
 */
export function clusterOf({ name, peerId, version, zone, startedAt, problemDetails, upstreams }) {
  const problems = problemDetails.map((problem) => ({ ...problem, count: 1 }))
  const health =
    problems.find(({ severity }) => severity === 'error')?.severity ?? problems[0]?.severity ?? 'healthy'
  return {
    health,
    counts: { healthy: 0, warning: 0, error: 0, unknown: 0, left: 0, [health]: 1 },
    traffic: { since: startedAt, savedBytes: 0, registryBytes: 0, localBytes: 0, uploadedBytes: 0 },
    upstreams: upstreams.map((view) => ({ ...view, nodes: [name], upNodes: 0 })),
    nodes: [{ name, peerId, version, zone, self: true, state: 'alive', health, problems, traffic: null }],
  }
}
