import { setTimeout as delay } from 'node:timers/promises'
import { describeError, StarlingError, succeeds } from '../../base/core/errors.ts'
import { type ClusterTarget, helmTargetOf } from './cluster-target.ts'
import { ignoreKubercDefaults } from './kuberc.ts'
import { type KubeObject, nameLabel } from './plan/objects.ts'
import { runTool, type ToolOptions } from './run-tool.ts'
import { type RunningTool, type StreamOptions, startTool } from './start-tool.ts'

const pollIntervalMs = 1000
const probeTimeoutMs = 5000
/** In debug mode, Helm prints the values, which can contain credentials. Colours would change the text that is parsed. */
const plainHelmOutput = { HELM_DEBUG: 'false', HELM_COLOR: 'never' }

/** The arguments with which kubectl runs `starling` in a pod. */
export const execArgs = (pod: string, words: readonly string[], ...options: readonly string[]): string[] => [
  'exec',
  ...options,
  pod,
  '--container=starling',
  '--',
  'starling',
  ...words,
]

/** Kubectl and Helm, for one cluster and namespace. Every method can throw as `runTool` does. */
export class ClusterTools {
  readonly namespace: string
  readonly #target: ClusterTarget
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal | undefined

  constructor(namespace: string, target: ClusterTarget, signal?: AbortSignal) {
    this.namespace = namespace
    this.#target = target
    this.signal = signal
  }

  /** Tools for a step that must finish even after Ctrl-C. */
  uninterruptible(): ClusterTools {
    return new ClusterTools(this.namespace, this.#target)
  }

  inNamespace(namespace: string): ClusterTools {
    return new ClusterTools(namespace, this.#target, this.signal)
  }

  get isInterrupted(): boolean {
    return this.signal?.aborted === true
  }

  throwIfInterrupted(): void {
    this.signal?.throwIfAborted()
  }

  run(program: string, args: readonly string[], options: ToolOptions = {}): Promise<string> {
    return runTool(program, args, { ...options, signal: this.signal })
  }

  /** The options with which kubectl reaches this cluster and namespace. */
  get kubectlOptions(): readonly string[] {
    return [...this.#target.options, `--namespace=${this.namespace}`]
  }

  async kubectl(args: readonly string[], options?: ToolOptions): Promise<string> {
    await using setup = await ignoreKubercDefaults(this.kubectlOptions)
    const env = { ...options?.env, ...setup.env }
    return await this.run('kubectl', [...setup.options, ...args], { ...options, env })
  }

  /** Starts kubectl with streams. @throws as `startTool` does */
  async startKubectl(args: readonly string[], options: StreamOptions = {}): Promise<RunningTool> {
    await using stack = new AsyncDisposableStack()
    const { env, ...setup } = stack.use(await ignoreKubercDefaults(this.kubectlOptions))
    const tool = stack.use(
      await startTool('kubectl', [...setup.options, ...args], { ...options, env, signal: this.signal }),
    )
    const owned = stack.move()
    return { ...tool, [Symbol.asyncDispose]: () => owned.disposeAsync() }
  }

  /** @throws StarlingError USAGE as `helmTargetOf` does */
  helm(args: readonly string[], input?: string): Promise<string> {
    const target = helmTargetOf(this.#target)
    return this.run('helm', [...args, ...target.args, `--namespace=${this.namespace}`], {
      input,
      env: { ...target.env, ...plainHelmOutput },
    })
  }

  /** Runs `starling` in a pod of the release. */
  starling(pod: string, args: readonly string[], options?: ToolOptions): Promise<string> {
    return this.kubectl(execArgs(pod, args), options)
  }

  /** Whether the kubelet of a Starling pod responds. The pod of a node that has just failed still counts as ready. Never rejects. */
  responds(pod: string): Promise<boolean> {
    const args = ['logs', pod, '--container=starling', '--tail=1']
    return succeeds(this.kubectl(args, { timeoutMs: probeTimeoutMs }))
  }

  async list<T = KubeObject>(resources: string, ...args: readonly string[]): Promise<T[]> {
    return JSON.parse(await this.kubectl(['get', resources, ...args, '--output=json'])).items
  }

  /** Lists the objects with this value of `nameLabel`. */
  listNamed<T = KubeObject>(resources: string, name: string, ...args: readonly string[]): Promise<T[]> {
    return this.list(resources, `--selector=${nameLabel}=${name}`, ...args)
  }

  async find<T = KubeObject>(resource: string, name: string): Promise<T | undefined> {
    return (await this.findAll<T>(resource, [name]))[0]
  }

  /** Returns those of the named objects that exist. */
  async findAll<T = KubeObject>(resource: string, names: readonly string[]): Promise<T[]> {
    const text = await this.kubectl(['get', resource, ...names, '--ignore-not-found', '--output=json'])
    const found = text.trim() === '' ? { items: [] } : JSON.parse(text)
    return found.items ?? [found]
  }

  create(items: readonly object[], ...args: readonly string[]): Promise<string> {
    const input = JSON.stringify({ apiVersion: 'v1', kind: 'List', items })
    return this.kubectl(['create', '--filename=-', '--validate=false', ...args], { input })
  }

  /**
   * Deletes the objects, and verifies that each is gone or terminating, because kubectl also exits with 0 if it has cancelled.
   * @throws StarlingError INSTALL_FAILED
   */
  async delete(resource: string, names: readonly string[], ...args: readonly string[]): Promise<void> {
    if (names.length === 0) return
    const command = ['delete', resource, ...names, '--ignore-not-found', ...args]
    await this.kubectl([...command, '--interactive=false']).catch((error: unknown) => {
      // Before version 1.29, kubectl has neither the option nor the prompt.
      if (!describeError(error).includes('unknown flag: --interactive')) throw error
      return this.kubectl(command)
    })
    const remaining = (await this.findAll(resource, names)).flatMap(({ metadata }) =>
      metadata.deletionTimestamp === undefined ? metadata.name : [],
    )
    if (remaining.length > 0)
      throw new StarlingError(
        'INSTALL_FAILED',
        `the ${resource} ${remaining.join(', ')} still exists after kubectl delete`,
        {
          hint: 'check any wrapper script of kubectl, and stop any tool that creates it again, such as Argo CD',
        },
      )
  }

  /** Waits between two polls. */
  async pause(): Promise<void> {
    await delay(pollIntervalMs)
    this.signal?.throwIfAborted()
  }
}
