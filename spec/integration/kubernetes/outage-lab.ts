// Two real kubelets with Starling's defaults, and one without Starling, beside a registry that can fail in several ways.

import { newestContainerd } from '../../support/containerd-release.ts'
import { eventually } from '../../support/eventually.ts'
import type { KubeMachine } from '../../support/kube/machine.ts'
import type { KubePrograms } from '../../support/kube/programs.ts'
import { host, type LabPod, openRateLimitLab, port } from '../rate-limit-lab.ts'

export const waiting = { timeoutMs: 240_000, intervalMs: 500 }
export const failed = 'failed'

const firewallActions = { 'refuses connections': 'reject with tcp reset', 'drops packets': 'drop' }
export type Fault = 'responds 503' | keyof typeof firewallActions

export async function openOutageLab(programs: KubePrograms) {
  await using undo = new AsyncDisposableStack()
  const onlyZoneA = String.raw`--set 'nodeSelector.topology\.kubernetes\.io/zone=a'`
  const lab = undo.use(await openRateLimitLab(programs, (await newestContainerd()).binDir, onlyZoneA))
  const [first, second] = lab.cluster.machines as [KubeMachine, KubeMachine]
  const control = await lab.addNode('', 'b')
  const onEveryNode = async (rule: string) =>
    void (await Promise.all(lab.cluster.machines.map((node) => node.type('nft', rule))))
  const owned = undo.move()

  return {
    ...lab,
    first,
    second,
    /** The node without Starling. */
    control,
    /** Resolves to the build that a new pod runs, or to `failed` after this many failed pulls. The pod is then deleted. */
    async outcomeOf(options: LabPod, pulls = 1): Promise<string> {
      const pod = await lab.create(options)
      const outcome = await eventually(
        async () => (await pod.build()) ?? ((await pod.backOffs()) >= pulls ? failed : undefined),
        { ...waiting, what: `a pod of ${options.namespace} on ${options.on.name} starts or fails` },
      )
      await pod.remove()
      return outcome
    },
    /** The registry fails for every node until the result is disposed. */
    async outage(fault: Fault): Promise<AsyncDisposable> {
      if (fault === 'responds 503') {
        lab.limit({ failsAt: 'challenge' })
        return { [Symbol.asyncDispose]: async () => lab.limit() }
      }
      const rule = `type filter hook output priority 0; tcp dport ${port} ${firewallActions[fault]};`
      await onEveryNode(`table inet outage { chain out { ${rule} }; }`)
      return { [Symbol.asyncDispose]: () => onEveryNode('delete table inet outage') }
    },
    /** Declares an outage until the result is disposed. */
    async declare(): Promise<AsyncDisposable> {
      await lab.shell(`kubectl starling outage ${host}`)
      return {
        [Symbol.asyncDispose]: async () => void (await lab.shell(`kubectl starling outage ${host} --end`)),
      }
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  }
}

export type OutageLab = Awaited<ReturnType<typeof openOutageLab>>
