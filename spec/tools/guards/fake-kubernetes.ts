// The cluster installer, with kubectl, Helm and a cluster of one node in memory.

import { mkdir, readdir } from 'node:fs/promises'
import { gzipSync } from 'node:zlib'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import type { RepairActions } from '../../../lib/base/core/repair.ts'
import { version } from '../../../lib/base/system/version.ts'
import type { NodeInspection } from '../../../lib/tools/cluster-installer/plan/facts.ts'
import { type KubeObject, nameLabel } from '../../../lib/tools/cluster-installer/plan/objects.ts'
import type { ToolOptions } from '../../../lib/tools/cluster-installer/run-tool.ts'
import { ClusterTools } from '../../../lib/tools/cluster-installer/tools.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { runInProcess, type Scene, scratchDir } from './scene.ts'

export interface Setup {
  /** The tool that manages a running Starling. */
  readonly installedBy?: 'helm' | 'another tool'
  /** The account may not list other namespaces. */
  readonly isNamespaced?: boolean
  readonly isPaused?: boolean
  /** Further objects that exist before the command. */
  readonly objects?: readonly KubeObject[]
  /** Another run installs a release with the same program while this one inspects the nodes. */
  readonly isOvertaken?: boolean
  /** A resource that the account may not list. */
  readonly forbidden?: string
  /** The codes that the node's status reports. With null, the pod sends no status. */
  readonly problems?: readonly string[] | null
  readonly writesDirectory?: boolean
  /** Also reports the objects that exist only during the command. */
  readonly countsTemporary?: boolean
}

export const objectOf = (kind: string, name: string, label = name, rest = {}): KubeObject => ({
  apiVersion: 'v1',
  kind,
  metadata: { name, uid: name, namespace: 'starling', labels: { [nameLabel]: label } },
  ...rest,
})
const idOf = ({ kind, metadata }: KubeObject) => `${kind} ${metadata.name}`
const singular = (resource: string) => resource.toLowerCase().replace(/ies$/, 'y').replace(/s$/, '')
const conditions = [{ type: 'Ready', status: 'True' }]
const nodeInfo = { architecture: 'amd64', containerRuntimeVersion: 'containerd://2.1.0' }
const paths = {
  socket: '/run/containerd/containerd.sock',
  contentPath: '/var/lib/containerd/io.containerd.content.v1.content',
  certsDir: '/etc/containerd/certs.d',
}
const pod = {
  containers: [{ name: 'starling', image: 'node' }],
  volumes: [{ name: 'certs', hostPath: { path: paths.certsDir } }],
}
export const agent = objectOf('DaemonSet', 'starling', 'starling', {
  spec: { template: { metadata: {}, spec: pod } },
})
const inspection: NodeInspection = {
  version,
  paths,
  isSocketMountShared: true,
  takenPorts: [],
  registries: [],
  caFiles: [],
  containerd: [],
}

/** Helm's record of a revision. This cluster's selectors compare only the value of `nameLabel`. */
function helmRecord(revision: number, appVersion: string, config: object): KubeObject {
  const chart = { metadata: { appVersion }, values: {} }
  const record = JSON.stringify({ version: revision, info: { status: 'deployed' }, config, chart })
  const release = btoa(gzipSync(record).toString('base64'))
  return objectOf('Secret', `record-${revision}`, 'starling', { data: { release } })
}

/** A DaemonSet has its ready pod immediately. */
function withPod(object: KubeObject): KubeObject[] {
  if (object.kind !== 'DaemonSet') return [object]
  const { name, namespace, labels } = object.metadata
  const metadata = { name, namespace, labels, ownerReferences: [{ uid: object.metadata.uid }] }
  return [
    Object.assign({ status: { desiredNumberScheduled: 1 } }, object),
    objectOf('Pod', name, name, { metadata, spec: { ...pod, nodeName: 'a' }, status: { conditions } }),
  ]
}

/** An unknown request throws, so that a new kind of change cannot pass as a read. */
class FakeKubernetes {
  objects = [
    objectOf('Namespace', 'kube-system'),
    objectOf('Node', 'a', 'a', { status: { conditions, nodeInfo } }),
  ]
  /** The changes that `objects` does not show. */
  readonly changes: string[] = []
  readonly #setup: Setup
  /** The digest of the program in the release of an overtaking run. */
  #otherProgram: string | undefined

  constructor(setup: Setup) {
    this.#setup = setup
    this.objects.push(...(setup.objects ?? []))
    if (setup.installedBy !== undefined)
      this.objects.push(
        objectOf('Namespace', 'starling'),
        agent,
        objectOf('ConfigMap', 'starling-program-other-0', 'starling-program'),
      )
    if (setup.installedBy === 'helm')
      this.objects.push(helmRecord(1, '0.10.0', {}), helmRecord(2, version, { paused: setup.isPaused }))
  }

  kubectl(args: readonly string[], input = ''): string {
    const [verb = '', resources = '', ...names] = args.filter((arg) => !arg.startsWith('-'))
    const label = args
      .find((arg) => arg.startsWith('--selector='))
      ?.split('=')
      .at(-1)
    const isSelected = ({ kind, metadata }: KubeObject) =>
      resources.split(',').some((resource) => singular(resource) === kind.toLowerCase()) &&
      (args.includes('--all-namespaces') || (metadata.namespace ?? 'starling') === 'starling') &&
      (names.length === 0 || names.includes(metadata.name)) &&
      (label === undefined || metadata.labels?.[nameLabel] === label)
    switch (verb) {
      case 'config':
        return 'test\nhttps://cluster.test'
      case 'version':
        return '{"serverVersion": {"gitVersion": "v1.34.0"}}'
      case 'logs':
        if (this.#setup.isOvertaken)
          this.#otherProgram = /starling-program-(\w+)/.exec(this.objects.map(idOf).join())?.[1]
        return JSON.stringify(inspection)
      case 'get': {
        if (this.#setup.isNamespaced && args.includes('--all-namespaces')) throw new Error('forbidden')
        if (resources.split(',').includes(this.#setup.forbidden ?? '')) throw new Error('forbidden')
        const items = this.objects.flatMap(withPod).filter(isSelected)
        if (args.includes('--no-headers')) return items.map(({ metadata }) => metadata.name).join('\n')
        return JSON.stringify(names.length === 1 ? items[0] : { items }) ?? ''
      }
      case 'exec':
        if (args.includes('repair-step')) return JSON.stringify(this.#repair(args.at(-2)))
        if (!args.includes('status')) break
        if (this.#setup.problems === null) return ''
        return JSON.stringify({
          nodes: [{ name: 'a', problems: this.#setup.problems?.map((code) => ({ code })) }],
        })
      case 'create':
        return this.#create(JSON.parse(input).items)
      case 'delete':
        if (resources === 'namespace')
          this.objects = this.objects.filter(({ kind }) => kind === 'Node' || kind === 'Namespace')
        this.objects = this.objects.filter((object) => !isSelected(object))
        return ''
      case 'patch':
        this.changes.push(`patch ${names}`)
        return ''
    }
    throw new Error(`unexpected: kubectl ${args.join(' ')}`)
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
    if (items[0]?.kind === 'SelfSubjectAccessReview') return 'true,'.repeat(items.length)
    this.objects.push(...items)
    if (this.#setup.countsTemporary) this.changes.push(...items.map(idOf))
    return ''
  }

  helm([verb, name]: readonly string[]): string {
    const release = { name: 'starling', chart: `starling-${version}`, app_version: version }
    switch (verb) {
      case 'template':
        return name === 'starling-probe' ? 'kube-system' : JSON.stringify(agent)
      case 'list':
        return JSON.stringify(this.#setup.installedBy === 'helm' || this.#otherProgram ? [release] : [])
      case 'get':
        return JSON.stringify({
          paused: this.#setup.isPaused,
          program: this.#otherProgram && { digest: this.#otherProgram },
        })
      case 'history':
        return '[{"revision": 1, "status": "deployed"}]'
      case 'uninstall':
        this.changes.push('helm uninstall')
        return this.kubectl(['delete', 'daemonset', 'starling'])
      case 'upgrade':
        this.changes.push('helm upgrade')
        throw new StarlingError('INSTALL_FAILED', 'the fake cluster cannot roll out a release')
    }
    throw new Error(`unexpected: helm ${verb}`)
  }
}

export function onCluster(
  command: 'install' | 'uninstall' | 'pause' | 'resume' | 'rollback' | 'repair',
  setup: Setup = {},
): Scene {
  return async (t, ...options) => {
    const { main } = await import('../../../lib/tools/cli/installer/main.ts')
    const cluster = new FakeKubernetes(setup)
    t.mock.method(
      ClusterTools.prototype,
      'run',
      async (program: string, args: readonly string[], more?: ToolOptions) => {
        if (program === 'kubectl') return cluster.kubectl(args, more?.input)
        if (program === 'helm') return cluster.helm(args)
        // The only other program is the build, whose output may be empty.
        await mkdir(args[1] ?? '')
        return ''
      },
    )
    const dir = await scratchDir(t)
    const before = new Set(cluster.objects.map(idOf))
    const target = setup.writesDirectory ? [`--output-dir=${dir}`] : []
    const result = await runInProcess(main, ['installer', command, ...target, ...options])
    const changed = before.symmetricDifference(new Set(cluster.objects.map(idOf)))
    return { ...result, changes: [...cluster.changes, ...changed, ...(await readdir(dir))] }
  }
}
