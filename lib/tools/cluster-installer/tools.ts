import { setTimeout as delay } from 'node:timers/promises'
import { type ClusterTarget, helmTargetOf } from './cluster-target.ts'
import { type KubeObject, nameLabel } from './plan/objects.ts'
import { runTool, type ToolOptions } from './run-tool.ts'

const pollIntervalMs = 1000

/** Kubectl and Helm, for one cluster and namespace. Every method can throw as `runTool` does. */
export class ClusterTools {
  readonly namespace: string
  readonly #target: ClusterTarget
  readonly #helm: ReturnType<typeof helmTargetOf>
  readonly #signal: AbortSignal | undefined

  /** @throws StarlingError USAGE */
  constructor(namespace: string, target: ClusterTarget, signal?: AbortSignal) {
    this.namespace = namespace
    this.#target = target
    this.#helm = helmTargetOf(target)
    this.#signal = signal
  }

  /** Tools for a step that must finish even after Ctrl-C. */
  uninterruptible(): ClusterTools {
    return new ClusterTools(this.namespace, this.#target)
  }

  inNamespace(namespace: string): ClusterTools {
    return new ClusterTools(namespace, this.#target, this.#signal)
  }

  get isInterrupted(): boolean {
    return this.#signal?.aborted === true
  }

  throwIfInterrupted(): void {
    this.#signal?.throwIfAborted()
  }

  run(program: string, args: readonly string[], options: ToolOptions = {}): Promise<string> {
    return runTool(program, args, { ...options, signal: this.#signal })
  }

  /** The options with which kubectl and the plugin's script reach this cluster and namespace. */
  get kubectlOptions(): readonly string[] {
    return [...this.#target.options, `--namespace=${this.namespace}`]
  }

  kubectl(args: readonly string[], options?: ToolOptions): Promise<string> {
    return this.run('kubectl', [...this.kubectlOptions, ...args], options)
  }

  helm(args: readonly string[], input?: string): Promise<string> {
    return this.run('helm', [...args, ...this.#helm.args, `--namespace=${this.namespace}`], {
      input,
      env: this.#helm.env,
    })
  }

  /** Runs `starling` in a pod of the release. */
  starling(pod: string, args: readonly string[], options?: ToolOptions): Promise<string> {
    return this.kubectl(['exec', pod, '--container=starling', '--', 'starling', ...args], options)
  }

  async list<T = KubeObject>(resources: string, ...args: readonly string[]): Promise<T[]> {
    return JSON.parse(await this.kubectl(['get', resources, ...args, '--output=json'])).items
  }

  /** Lists the objects with this value of `nameLabel`. */
  listNamed<T = KubeObject>(resources: string, name: string, ...args: readonly string[]): Promise<T[]> {
    return this.list(resources, `--selector=${nameLabel}=${name}`, ...args)
  }

  async find<T = KubeObject>(resource: string, name: string): Promise<T | undefined> {
    const text = await this.kubectl(['get', resource, name, '--ignore-not-found', '--output=json'])
    return text.trim() === '' ? undefined : JSON.parse(text)
  }

  create(items: readonly object[], ...args: readonly string[]): Promise<string> {
    const input = JSON.stringify({ apiVersion: 'v1', kind: 'List', items })
    return this.kubectl(['create', '--filename=-', '--validate=false', ...args], { input })
  }

  async delete(resource: string, names: readonly string[], ...args: readonly string[]): Promise<void> {
    if (names.length > 0) await this.kubectl(['delete', resource, ...names, '--ignore-not-found', ...args])
  }

  /** Waits between two polls. */
  async pause(): Promise<void> {
    await delay(pollIntervalMs)
    this.#signal?.throwIfAborted()
  }
}
