// Everything that would stop working during a pause.

import { parse } from 'yaml'
import { ignoreErrors } from '../../base/core/errors.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { DaemonSetObject, PodObject, SecretObject } from './plan/objects.ts'
import { isPodReady } from './plan/rollout.ts'
import { secretOf } from './plan/task-pods.ts'
import type { ClusterTools } from './tools.ts'

/** A pod that hangs must not delay its own removal for long. */
const reportTimeoutMs = 15_000
const taintOption = '--startup-taint='

interface ReportedOutage {
  registry?: string
}

/** These reports come from pods of any version. */
interface Reports {
  status: {
    upstreams?: readonly { registry: string; state: string }[]
    nodes?: readonly {
      problems?: readonly (ReportedOutage & { code: string; further?: readonly ReportedOutage[] })[]
    }[]
  }
  imports: { imports?: readonly { name: string }[] }
}

/** The lines begin with `warning:`. */
export async function pauseWarnings(tools: ClusterTools, agent: DaemonSetObject): Promise<string[]> {
  const warnings = await Promise.all([pullWarnings(tools), settingWarnings(tools, agent)])
  tools.throwIfInterrupted()
  return warnings.flat().flatMap((text) => (text ? `warning: ${text}` : []))
}

async function respondingPod(tools: ClusterTools): Promise<string | undefined> {
  const ready = (await tools.listNamed<PodObject>('pods', 'starling')).filter(
    (pod) => isPodReady(pod) && pod.metadata.deletionTimestamp === undefined,
  )
  for (const { metadata } of ready.slice(0, 2)) if (await tools.responds(metadata.name)) return metadata.name
  return undefined
}

async function pullWarnings(tools: ClusterTools): Promise<(string | false)[]> {
  const pod = await respondingPod(tools)
  async function read<Name extends keyof Reports>(
    name: Name,
    ...args: string[]
  ): Promise<Reports[Name] | undefined> {
    const options = { timeoutMs: reportTimeoutMs, ignoresExitCode: true }
    const text = pod && (await tools.starling(pod, [name, ...args, '--output=json'], options).catch(() => ''))
    return ignoreErrors(() => JSON.parse(text ?? '')) ?? undefined
  }
  const [status, imports] = await Promise.all([read('status', '--cluster'), read('imports')])
  // The problems' messages describe the pulls that Starling still serves, so they do not apply during a pause.
  const declared = (status?.nodes ?? [])
    .flatMap(({ problems }) => problems ?? [])
    .flatMap((problem) => (problem.code === 'OUTAGE_DECLARED' ? [problem, ...(problem.further ?? [])] : []))
  const down = (status?.upstreams ?? []).filter(({ state }) => state === 'down')
  const failing = new Set([...down, ...declared].flatMap(({ registry }) => registry ?? []))
  const names = (imports?.imports ?? []).map(({ name }) => name)
  return [
    status === undefined && 'no pod reports on the registries; pulls will fail from any that is down',
    failing.size > 0 &&
      `while these registries are down, their pulls will fail, also of the images that peers hold: ${someOf([...failing], 20)}`,
    imports === undefined && 'no pod lists the imports; nodes without a copy will not get them',
    names.length > 0 && `nodes without a copy will not get the imports ${someOf(names, 20)}`,
  ]
}

/** Reads the settings from the cluster, because the pods may be crashing. */
async function settingWarnings(tools: ClusterTools, agent: DaemonSetObject): Promise<(string | false)[]> {
  const name = secretOf(agent, 'config') ?? 'starling'
  const secret = await tools.find<SecretObject>('secret', name).catch(() => undefined)
  const text = secret?.data?.['config.yaml']
  const config = ignoreErrors(() => parse(Buffer.from(text ?? '', 'base64').toString())) ?? {}
  const blocksAll = config['disable-default-registry-endpoint'] || config['disable-default-endpoint']
  const blocked = [config.blockedRegistries ?? [], blocksAll ? 'every mirrored registry' : []].flat()
  const taint = agent.spec.template.spec.containers[0].args?.find((arg) => arg.startsWith(taintOption))
  return [
    text === undefined &&
      `cannot read the settings in the Secret ${name}; blocked registries will stay blocked`,
    blocked.length > 0 &&
      `pulls will fail from these blocked registries, unless they have another endpoint: ${someOf(blocked, 20)}`,
    taint !== undefined &&
      `new nodes will keep the startup taint ${taint.slice(taintOption.length)}, and run no workloads`,
    Boolean(config.transfer?.lazyPulls) && 'lazily started containers can get I/O errors',
    Boolean(config.retainLayers) &&
      'containerd will discard the layers of new pulls, so nodes cannot share those images after the pause',
  ]
}
