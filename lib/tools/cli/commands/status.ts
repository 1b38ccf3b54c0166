import { type Command, Option } from 'commander'
import type {
  ClusterStatusView,
  FlightView,
  ImportView,
  KeepView,
  StatusView,
} from '../../../base/core/ops-view.ts'
import type { OutageReadiness } from '../../../base/core/outage-readiness.ts'
import { formatSize } from '../../../base/core/units.ts'
import { expectingRevision } from '../../../mirror/activity/cluster-health.ts'
import { podsOf } from '../../../node/ops/page/problem-groups.js'
import { podsLine } from '../cause-text.ts'
import { clusterText, isOperational, waitForCluster } from '../cluster-status.ts'
import { type CliContext, examples, exitCodes } from '../context.ts'
import { addNodeOptions, findNode, type NodeOptions } from '../find-node.ts'
import { fetchOutageReadiness } from '../lists.ts'
import { parseDuration } from '../option-values.ts'
import { outageLines } from '../outage-text.ts'
import {
  counted,
  formatAge,
  formatFacts,
  formatTable,
  listSome,
  type OutputFormat,
  outputOption,
  print,
  printable,
} from '../output.ts'
import { progressText } from '../progress.ts'
import { upstreamLines } from '../upstream-text.ts'
import { stageText } from './rotation.ts'

interface Options extends NodeOptions {
  readonly output: OutputFormat
  readonly cluster?: true
  readonly wait?: number
  readonly revision?: string
  readonly podsNotReady?: true
}

const maxFlights = 12
const maxLeftAlone = 10

/** `starling status` */
export function addStatusCommand(program: Command, context: CliContext): void {
  addNodeOptions(program.command('status'))
    .description(
      'Show the state of the local node and any problems that need attention.\n\nWith --cluster, the exit status is 1 if any node has an error or does not report. Warnings and nodes that have left do not affect it.',
    )
    .option('--cluster', 'show the health and version of every node, and the registry traffic saved')
    .addOption(
      new Option('--wait [timeout]', 'wait until every node reports and none has an error; implies --cluster')
        .preset('5m')
        .argParser(parseDuration)
        .implies({ cluster: true }),
    )
    .addOption(
      new Option(
        '--revision <id>',
        'revision of the chart values that every node must have loaded; kubectl starling sets it',
      ).implies({ cluster: true }),
    )
    .addOption(
      new Option(
        '--pods-not-ready',
        'report the cluster as unhealthy; kubectl starling sets it during a rollout',
      ).implies({ cluster: true }),
    )
    .addOption(outputOption())
    .addHelpText(
      'after',
      examples(
        ['starling status', 'Show the status'],
        ['starling status --cluster --wait 2m', 'Wait for a healthy cluster after an upgrade'],
        ['starling status --output json | jq .problemDetails', 'List the problems with their codes'],
      ),
    )
    .action(async (options: Options) => {
      const node = await findNode(options)
      // Only a node that keeps images knows which are in use.
      const outageIf = async (isKeeping: boolean) => {
        const outage = isKeeping ? await fetchOutageReadiness(node) : undefined
        return outage && { outage }
      }
      if (options.cluster !== true) {
        const status = await node.status()
        return print(
          context,
          options.output,
          { ...status, ...(await outageIf(status.keep !== undefined)) },
          statusText,
        )
      }
      const source = { cluster: async () => expectingRevision(await node.cluster(), options.revision) }
      const reported = await waitForCluster(source, options.wait ?? 0, (reason) =>
        context.note(`waiting: ${reason}`),
      )
      const isOverridden = options.podsNotReady === true && isOperational(reported)
      const cluster = isOverridden ? { ...reported, health: 'error' as const } : reported
      const cause = isOverridden ? 'not all pods are ready and current' : undefined
      const outage = await outageIf(cluster.nodes.some(({ kept }) => kept))
      print(context, options.output, { ...cluster, ...outage }, (view) => clusterText(view, cause))
      if (!isOperational(cluster)) context.setExitCode(exitCodes.failed)
    })
}

function statusText(status: StatusView & { readonly outage?: OutageReadiness }): string {
  const { members, store } = status
  const memberText = (['alive', 'suspect', 'stalled', 'dead', 'left'] as const)
    .filter((state) => state === 'alive' || members[state] > 0)
    .map((state) => `${members[state]} ${state}`)
    .join(', ')
  const storeText = [store.kind, store.version, store.state, store.problem].filter(
    (part) => part !== undefined,
  )
  const isFailing = status.problemDetails.some(({ code }) => code === 'PULL_FAILING')
  const facts = formatFacts([
    ['node', `${status.name}${status.zone === '' ? '' : ` in zone ${status.zone}`} (${status.role})`],
    ['peer id', status.peerId],
    ['version', status.version],
    ['uptime', `${formatAge(status.uptimeMs)}, since ${status.startedAt}`],
    ['sharing', `${status.sharing.active ? 'yes' : 'no'}: ${status.sharing.reason}`],
    ['tags', tagLines(status.resolveTags)],
    ['private', privateLines(status.private)],
    ['registry', status.registryListen.length > 0 ? status.registryListen.join(', ') : 'not listening'],
    [
      'p2p',
      status.p2pListen.length > 0
        ? `${status.p2pListen.join(', ')}, ${status.udp ? 'TCP and UDP' : 'TCP only'}`
        : 'not listening',
    ],
    ['store', storeText.join(', ')],
    ['imports', importsText(status.imports)],
    ['flights', flightsText(status.flights ?? [])],
    ['members', `${memberText}; ${status.connections} connected`],
    ...clusterFacts(status.cluster),
    ['keep', status.keep === undefined ? [] : keepText(status.keep)],
    ['prefetches', prefetchLines(status.prefetches)],
    ['registries', upstreamLines(status.upstreams)],
    ['in an outage', outageLines(status.outage, isFailing)],
    ['certificates', status.certificates.map(({ name, notAfter }) => `${name} until ${notAfter}`)],
    ['problems', status.problems.length > 0 ? problemLines(status) : 'none'],
  ])
  if (status.registries.length === 0) return facts
  const rows = status.registries.map((registry) => [
    registry.registry,
    String(registry.origins),
    String(registry.localDigests),
    String(registry.localTags),
    String(registry.digests),
    String(registry.tags),
    String(registry.disputedTags),
  ])
  const header = ['registry', 'nodes', 'local digests', 'local tags', 'digests', 'tags', 'disputed']
  return `${facts}\n${formatTable(header, rows)}`
}

/** Groups the causes between their summary and their fix. */
function problemLines({ problemDetails }: StatusView): readonly string[] {
  const bySummary = Map.groupBy(
    problemDetails,
    ({ code, severity, summary }) => `${code} (${severity}): ${summary}`,
  )
  return [...bySummary].flatMap(([heading, group]) => [
    heading,
    ...[...Map.groupBy(group, ({ fix }) => fix)].flatMap(([fix, same]) =>
      [...new Set(same.map(({ cause }) => cause)), ...podsLine(same.flatMap(podsOf)), `Fix: ${fix}`].map(
        (line) => `  ${line}`,
      ),
    ),
  ])
}

const tagLabels = {
  true: 'resolved by the cluster',
  false: 'resolved by the registry',
  current: 'checked at the registry; the cluster resolves imports and tags that the registry cannot',
}

function tagLines(rules: StatusView['resolveTags'] = {}): string[] {
  const rest = Object.keys(rules).length > 1 ? 'all others' : 'all registries'
  return Object.entries(rules).map(
    ([registry, rule]) => `${registry === '*' ? rest : registry}: ${tagLabels[`${rule}`]}`,
  )
}

function privateLines(rule: StatusView['private']): string[] {
  if (rule === undefined) return []
  const { images, open } = rule
  const what = images === 'auto' ? 'images that needed credentials' : listSome(images)
  const airGapped =
    open.length === 0 ? [] : [`${listSome(open)} counts as air-gapped: any pod can pull its images`]
  return [`${what}: the registry authorizes each pull`, ...airGapped]
}

function clusterFacts(cluster: ClusterStatusView | undefined): readonly (readonly [string, string])[] {
  if (cluster === undefined) return []
  const { servers, follows, embeddedRegistry, rotation, revoked } = cluster
  const from = follows === null ? 'no server is reachable' : `receiving updates from ${follows}`
  const registry = `embedded-registry is ${embeddedRegistry ? 'on' : 'off'}`
  return [
    ['servers', `${servers.join(', ')}; ${from}; ${registry}`],
    ['rotation', rotation === null ? 'none' : stageText(rotation)],
    ['revoked', revoked.length === 0 ? 'none' : listSome(revoked)],
  ]
}

function keepText({ short, copies, usedBytes, budgetBytes }: KeepView): string {
  const usage = `${counted(copies, 'image')} in ${formatSize(usedBytes)} of ${formatSize(budgetBytes)}`
  return short ? `${usage}; ${counted(short, 'under-replicated image')}` : usage
}

function prefetchLines(prefetches: StatusView['prefetches']): readonly string[] {
  if (prefetches?.length === 0) return ['none']
  return (prefetches ?? []).map(({ reference, workload, state, reason, bytes, sizeBytes }) => {
    const progress = state === 'unpacking' ? `, ${formatSize(bytes)} of ${formatSize(sizeBytes ?? 0)}` : ''
    const name = reference.replace(/(?<=@sha256:.{12}).*/, '')
    return `${name} for ${workload}: ${state}${progress}${reason === undefined ? '' : ` (${reason})`}`
  })
}

function flightsText(flights: readonly FlightView[]): string | readonly string[] {
  if (flights.length === 0) return 'none'
  const lines = flights.slice(0, maxFlights).map((flight) => {
    const { role, parent, leader, digest, reachedBytes, sizeBytes, savedBytes, participants } = flight
    const led = leader === null ? '' : `, led by ${leader}`
    const what = {
      lead: 'downloaded from the registry',
      follow: parent === null ? 'waiting for a source' : `from ${parent}${leader === parent ? '' : led}`,
      steward: `coordinating ${participants} ${participants === 1 ? 'node' : 'nodes'}${led}`,
    }[role]
    const size = sizeBytes === null ? 'an unknown size' : formatSize(sizeBytes)
    const { waitingMs } = flight
    const waiting =
      waitingMs === undefined ? '' : `; no data from ${leader} for ${Math.round(waitingMs / 1000)} s`
    const saved = savedBytes > 0 ? `, ${formatSize(savedBytes)} saved` : ''
    return `${digest.slice(0, 19)}… ${what}: ${formatSize(reachedBytes)} of ${size}${saved}${waiting}`
  })
  const more = flights.length - lines.length
  return more > 0 ? [...lines, `and ${more} more`] : lines
}

function importsText(imports: ImportView | undefined): readonly string[] {
  if (imports === undefined) return ['the images directory is not watched']
  const good = imports.files.filter((file) => file.problem === undefined)
  const images = good.reduce((sum, file) => sum + file.images.length, 0)
  const broken = imports.files.length - good.length
  const waiting = imports.files.reduce((sum, file) => sum + file.waiting.length, 0)
  const rest = broken > 0 ? `, ${counted(broken, 'file')} failed` : ''
  const later = waiting > 0 ? `, ${waiting} not yet available on any node` : ''
  const summary = `${imports.folder}: ${counted(images, 'image')} from ${counted(good.length, 'file')}${later}${rest}`
  const { leftAlone = [] } = imports
  const others = leftAlone
    .slice(0, maxLeftAlone)
    .map(({ file, reason }) => `skipped: ${printable(file)}: ${reason}`)
  if (leftAlone.length > others.length) others.push(`and ${leftAlone.length - others.length} more`)
  if (imports.current === undefined) return [summary, ...others]
  const { file, filesLeft, bytesPerSecond } = imports.current
  const left = filesLeft > 0 ? `; ${counted(filesLeft, 'more file')} queued` : ''
  return [summary, `importing ${file}: ${progressText(imports.current, bytesPerSecond)}${left}`, ...others]
}
