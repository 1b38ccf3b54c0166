// The cluster installer, with kubectl, Helm and a cluster in memory.

import { mkdir, readdir } from 'node:fs/promises'
import type { TestContext } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import type { RepairActions } from '../../../lib/base/core/repair.ts'
import { version } from '../../../lib/base/system/version.ts'
import type { NodeInspection } from '../../../lib/tools/cluster-installer/plan/facts.ts'
import {
  type DaemonSetObject,
  type KubeObject,
  nameLabel,
} from '../../../lib/tools/cluster-installer/plan/objects.ts'
import type { ToolOptions } from '../../../lib/tools/cluster-installer/run-tool.ts'
import { ClusterTools } from '../../../lib/tools/cluster-installer/tools.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { FakeHelm, type FakeRevision, render } from './fake-helm.ts'
import { hostPaths, objectOf } from './fake-objects.ts'
import { runInProcess, type Scene, scratchDir } from './scene.ts'

export interface Setup {
  /** Default: only `a`. No node has a label, so any node selector stops the pods. */
  readonly nodes?: readonly string[]
  /** The tool that manages a running Starling. */
  readonly installedBy?: 'helm' | 'another tool'
  /** The history of a Helm release. By default, it has been upgraded from an earlier build. */
  readonly revisions?: readonly FakeRevision[]
  /** The account may not list other namespaces. */
  readonly isNamespaced?: boolean
  readonly isPaused?: boolean
  /** Further objects that exist before the command. */
  readonly objects?: readonly KubeObject[]
  /** Another run installs a release with the same program while this one inspects the nodes. */
  readonly isOvertaken?: boolean
  /** A resource that the account may not list. */
  readonly forbidden?: string
  /** The account has no permission for this resource. */
  readonly denied?: string
  /** The codes that each node's status reports, as warnings unless `severity` is set. With null, the pod sends no status. */
  readonly problems?: readonly string[] | null
  readonly severity?: 'error'
  readonly inspection?: Partial<NodeInspection>
  readonly writesDirectory?: boolean
  /** Also reports the objects that exist only during the command. */
  readonly countsTemporary?: boolean
}

const idOf = ({ kind, metadata }: KubeObject) => `${kind} ${metadata.name}`
const singular = (resource: string) => resource.toLowerCase().replace(/ies$/, 'y').replace(/s$/, '')
const conditions = [{ type: 'Ready', status: 'True' }]
const nodeInfo = { architecture: 'amd64', containerRuntimeVersion: 'containerd://2.1.0' }
const inspection = {
  version,
  paths: hostPaths,
  isSocketMountShared: true,
  takenPorts: [],
  registries: [],
  caFiles: [],
  containerd: [],
}
const crashed = {
  containerStatuses: [
    {
      name: 'starling',
      restartCount: 1,
      state: { waiting: { reason: 'CrashLoopBackOff' } },
      lastState: { terminated: { exitCode: 1 } },
    },
  ],
}
const isDaemonSet = (object: KubeObject): object is DaemonSetObject =>
  object.kind === 'DaemonSet' && 'spec' in object

/** An unknown request throws, so that a new kind of change cannot pass as a read. */
export class FakeKubernetes {
  objects: KubeObject[]
  readonly helm = new FakeHelm(this)
  /** The changes that `objects` does not show. */
  readonly changes: string[] = []
  /** The commands that pods have run, such as `a: installer withdraw`. Those of a task end with the number of agents at that time. */
  readonly commands: string[] = []
  /** The pods that crash, such as `starling-a`, and until when. */
  readonly crashing = new Map<string, 'until deleted' | 'always'>()
  /** Receives each command line of kubectl and Helm, and may throw or replace its output. */
  intercept: (line: string) => string | undefined = () => undefined
  /** Receives the same lines, and lets each call take time. */
  delay: ((line: string) => Promise<unknown>) | undefined
  readonly #setup: Setup
  /** A real DaemonSet gives the successor of a deleted pod another name. Here, the next lookup by name misses it. */
  readonly #replacedPods = new Set<string>()
  readonly #finishedTasks = new WeakSet<KubeObject>()

  constructor(setup: Setup = {}) {
    const { nodes = ['a'], objects = [], installedBy, isPaused: paused } = setup
    this.#setup = setup
    this.objects = [
      objectOf('Namespace', 'kube-system'),
      ...nodes.map((name) => objectOf('Node', name, name, { status: { conditions, nodeInfo } })),
      ...objects.map((object) => structuredClone(object)),
    ]
    const {
      revisions = [
        { version, values: { image: { repository: 'starling', tag: 'earlier' } } },
        { version, values: paused ? { paused } : {} },
      ],
    } = setup
    const applied = revisions.findLast(({ status }) => status === undefined)
    if (installedBy !== undefined)
      this.objects.push(
        objectOf('Namespace', 'starling'),
        render(applied?.values ?? {}, applied?.version),
        objectOf('ConfigMap', 'starling-program-other-0', 'starling-program'),
      )
    if (installedBy === 'helm') for (const revision of revisions) this.helm.record(revision)
  }

  /** The names of the objects of a kind. */
  names(wanted: string): string[] {
    return this.objects
      .flatMap((one) => this.#withPods(one))
      .flatMap(({ kind, metadata }) => (kind === wanted ? metadata.name : []))
  }

  /** Runs a command of `kubectl starling`. Its waits take no real time. */
  async run(t: Pick<TestContext, 'mock'>, ...args: readonly string[]) {
    const { main } = await import('../../../lib/tools/cli/plugin/main.ts')
    const [cluster, now] = [this, performance.now.bind(performance)]
    let waitedMs = 0
    const mocks = [
      t.mock.method(performance, 'now', () => now() + waitedMs),
      t.mock.method(ClusterTools.prototype, 'pause', async function (this: ClusterTools) {
        waitedMs += 1000
        if (waitedMs > 3_600_000) throw new Error('the installer waits for ever')
        await setImmediate()
        this.throwIfInterrupted()
      }),
      t.mock.method(
        ClusterTools.prototype,
        'run',
        async function (this: ClusterTools, program: string, args: readonly string[], more?: ToolOptions) {
          const line = [program, ...args.filter((arg) => !arg.startsWith('-'))].join(' ')
          if (cluster.delay !== undefined) await cluster.delay(line)
          const output = cluster.intercept(line)
          this.throwIfInterrupted()
          return output ?? cluster.#execute(program, args, more)
        },
      ),
    ]
    return runInProcess(main, args).finally(() => {
      for (const { mock } of mocks) mock.restore()
    })
  }

  async #execute(program: string, args: readonly string[], options: ToolOptions = {}): Promise<string> {
    if (program === 'kubectl') {
      const output = this.kubectl(args, options)
      this.#runTasks()
      return output
    }
    // The only other program is the build, whose output may be empty.
    if (program !== 'helm') return mkdir(args[1] ?? '').then(() => '')
    if (args[0] === 'upgrade' || args[0] === 'uninstall') this.changes.push(`helm ${args[0]}`)
    return this.helm.run(args, options.input)
  }

  /** A DaemonSet has its pods immediately. */
  #withPods(object: KubeObject): KubeObject[] {
    if (!isDaemonSet(object)) return [object]
    const { spec } = object.spec.template
    const isPlaced = Object.keys(spec.nodeSelector ?? {}).length === 0 && !spec.nodeName
    const nodes = isPlaced ? (this.#setup.nodes ?? ['a']) : []
    const pods = nodes.map((nodeName) => {
      const { name: owner, uid, namespace, labels } = object.metadata
      const name = `${owner}-${nodeName}`
      const metadata = { name, uid: name, namespace, labels, ownerReferences: [{ uid }] }
      return objectOf('Pod', name, name, {
        metadata,
        spec: { ...spec, nodeName },
        status: this.crashing.has(name) ? crashed : { conditions, podIP: `${nodeName}.test` },
      })
    })
    return [Object.assign({ status: { desiredNumberScheduled: pods.length } }, object), ...pods]
  }

  #runTasks(): void {
    const agents = this.names('Pod').filter((name) => /^starling-\w+$/.test(name)).length
    for (const task of this.objects.filter(isDaemonSet).filter((one) => !this.#finishedTasks.has(one))) {
      const { args, name } = Object(task.spec.template.spec.initContainers?.at(-1))
      const [, ...pods] = this.#withPods(task)
      if (name !== 'task' || pods.length === 0) continue
      this.#finishedTasks.add(task)
      for (const pod of pods)
        this.commands.push(`${Object(pod).spec.nodeName}: ${args.slice(0, 2).join(' ')} (${agents})`)
    }
  }

  kubectl(args: readonly string[], { input = '', ignoresExitCode }: ToolOptions = {}): string {
    const [verb = '', resources = '', ...names] = args.filter((arg) => !arg.startsWith('-'))
    const optionOf = (name: string) =>
      args.find((arg) => arg.startsWith(`--${name}=`))?.slice(name.length + 3)
    const label = optionOf('selector')?.split('=').at(-1)
    const isSelected = ({ kind, metadata }: KubeObject) =>
      resources.split(',').some((resource) => singular(resource) === singular(kind)) &&
      (args.includes('--all-namespaces') || (metadata.namespace ?? 'starling') === 'starling') &&
      (names.length === 0 || names.includes(metadata.name)) &&
      (label === undefined || metadata.labels?.[nameLabel] === label)
    switch (verb) {
      case 'config':
        return 'test\nhttps://cluster.test'
      case 'version':
        return '{"serverVersion": {"gitVersion": "v1.34.0"}}'
      case 'api-resources':
        return 'configmaps\ndaemonsets\nendpoints\nevents\npods\nsecrets\nserviceaccounts\n'
      case 'logs':
        if (this.#setup.isOvertaken) {
          const digest = /starling-program-(\w+)/.exec(this.names('ConfigMap').join())?.[1]
          this.helm.record({ version, values: { program: { digest: digest ?? '' } } })
        }
        return JSON.stringify({ ...inspection, ...this.#setup.inspection })
      case 'get': {
        if (this.#setup.isNamespaced && args.includes('--all-namespaces')) throw new Error('forbidden')
        if (resources.split(',').includes(this.#setup.forbidden ?? '')) throw new Error('forbidden')
        const gone = names.filter((name) => this.#replacedPods.delete(name))
        const items = this.objects
          .flatMap((one) => this.#withPods(one))
          .filter((one) => isSelected(one) && !gone.includes(one.metadata.name))
        if (args.includes('--no-headers')) return items.map(({ metadata }) => metadata.name).join('\n')
        return JSON.stringify(names.length === 1 ? items[0] : { items }) ?? ''
      }
      case 'exec':
        return this.#exec(resources, args.slice(args.indexOf('--') + 2), ignoresExitCode)
      case 'create':
        return this.#create(JSON.parse(input).items)
      case 'replace': {
        const next: KubeObject = JSON.parse(input)
        const current = this.objects.find((object) => idOf(object) === idOf(next))
        if (current === undefined) throw new Error(`${idOf(next)} not found`)
        // Like Kubernetes, this checks the version only if the request has one.
        const [sent, stored] = [next, current].map(({ metadata }) => Object(metadata).resourceVersion)
        if (sent !== undefined && sent !== stored) throw new Error('the object has been modified')
        Object.assign(next.metadata, { resourceVersion: `${stored}+` })
        this.changes.push(`replace ${next.metadata.name}`)
        this.objects = this.objects.map((object) => (idOf(object) === idOf(next) ? next : object))
        return ''
      }
      case 'delete':
        if (resources === 'namespace')
          this.objects = this.objects.filter(
            ({ kind, metadata }) =>
              kind === 'Node' || kind === 'Namespace' || metadata.namespace !== 'starling',
          )
        for (const name of names) if (this.crashing.get(name) === 'until deleted') this.crashing.delete(name)
        if (resources === 'pod') for (const name of names) this.#replacedPods.add(name)
        this.#delete(this.objects.filter(isSelected))
        return ''
      case 'patch':
        this.changes.push(`patch ${names}`)
        for (const daemonSet of this.objects.filter(isSelected).filter(isDaemonSet)) {
          const { spec } = daemonSet.spec.template
          const { nodeSelector, ...others } = JSON.parse(optionOf('patch') ?? '').spec.template.spec
          const labels = Object.entries({ ...spec.nodeSelector, ...nodeSelector })
          Object.assign(spec, others, {
            nodeSelector: Object.fromEntries(labels.filter(([, value]) => value !== null)),
          })
        }
        return ''
      case 'annotate':
        this.changes.push(`annotate ${names}`)
        return ''
    }
    throw new Error(`unexpected: kubectl ${args.join(' ')}`)
  }

  #delete(objects: readonly KubeObject[]): void {
    const isOwned = ({ metadata }: KubeObject) =>
      objects.some((owner) => metadata.ownerReferences?.some(({ uid }) => uid === owner.metadata.uid))
    this.objects = this.objects.filter((object) => !objects.includes(object) && !isOwned(object))
  }

  #exec(pod: string, [command, step = '', ...rest]: readonly string[], ignoresExitCode = false): string {
    const { problems = [], severity = 'warning', nodes = ['a'] } = this.#setup
    if (step === 'repair-step') return JSON.stringify(this.#repair(rest[0]))
    if (command === 'imports') return '{"imports": [{"name": "registry.test/imported:1"}]}'
    if (command === 'status') {
      if (problems === null) return ''
      if (severity === 'error' && !ignoresExitCode) throw new Error('exit code 1')
      const details = problems.map((code) => ({ code, severity, message: code }))
      return JSON.stringify({ nodes: nodes.map((name) => ({ name, health: 'healthy', problems: details })) })
    }
    if (!step.endsWith('-test-image')) throw new Error(`unexpected: starling ${command} ${step}`)
    this.commands.push([`${pod.replace('starling-', '')}:`, command, step, ...rest].join(' '))
    return step === 'add-test-image' ? 'digest' : '{"outcome": "pulled"}'
  }

  /** Every image lacks a layer, which arrives as soon as the command waits for it. */
  #repair(action: string | undefined): RepairActions[keyof RepairActions][1] {
    const layers = [{ digest: fakeDigest('layer'), sizeBytes: 1, source: 'registry' }] as const
    if (action === 'repair-survey') return [{ state: 'incomplete', build: 'app', layers }]
    this.changes.push(String(action))
    return action === 'repair-start'
      ? { phase: 'carrier', carrier: fakeDigest('carrier'), restored: [], receivedBytes: 0 }
      : { phase: 'done', restored: layers, receivedBytes: 1 }
  }

  #create(items: readonly KubeObject[]): string {
    if (items[0]?.kind === 'SelfSubjectAccessReview')
      return items.map((item) => Object(item).spec.resourceAttributes.resource !== this.#setup.denied).join()
    const created = items.map((item) => {
      const name = item.metadata.name ?? `${Object(item.metadata).generateName}1`
      return { ...item, metadata: { ...item.metadata, name, uid: name, resourceVersion: '1' } }
    })
    const existing = created.map(idOf).find((id) => this.objects.some((object) => idOf(object) === id))
    if (existing !== undefined) throw new Error(`${existing} already exists`)
    this.objects.push(...created)
    if (this.#setup.countsTemporary) this.changes.push(...created.map(idOf))
    return created[0]?.metadata.uid ?? ''
  }
}

export function onCluster(
  command: 'install' | 'uninstall' | 'rollback' | 'repair' | 'pause' | 'resume',
  setup: Setup = {},
): Scene {
  return async (t, ...options) => {
    const cluster = new FakeKubernetes(setup)
    const dir = await scratchDir(t)
    const before = new Set(cluster.objects.map(idOf))
    const target = setup.writesDirectory ? [`--output-dir=${dir}`] : []
    const result = await cluster.run(t, command, ...target, ...options)
    const changed = before.symmetricDifference(new Set(cluster.objects.map(idOf)))
    return { ...result, changes: [...cluster.changes, ...changed, ...(await readdir(dir))] }
  }
}
