import type { NodeView } from '../base/core/ops-view.ts'
import type { Endpoint, ExpectedNodes } from '../base/core/peer.ts'
import type { ListPods, ReadNamespace } from '../base/core/pods.ts'

export interface StartOptions {
  /** The configuration file to watch for changes. */
  readonly configFile?: string
  /**
   * A server holds the cluster's keys and listens on `supervisor.listen`. Defaults to the configuration's role, or
   * `agent`.
   */
  readonly role?: 'agent' | 'server'
  /** Aborts a start that is waiting for a server. */
  readonly signal?: AbortSignal
  /** Finds peers in addition to those `resolved` from `bootstrap`. A node that joins a server gets them from the server instead. */
  readonly discoverPeers?: ((resolved: readonly Endpoint[]) => Promise<readonly Endpoint[]>) | undefined
  /** The status reports the listed nodes that are missing, and ignores dead nodes that are not listed. */
  readonly expectedNodes?: ExpectedNodes | undefined
  /** Resolves once further variables of `configFile` are in the environment. The node starts without them, and then applies them. */
  readonly lateVariables?: Promise<void> | undefined
  /** `public.duringOutage: namespaces` needs both. */
  readonly listPods?: ListPods | undefined
  readonly readNamespace?: ReadNamespace | undefined
}

export interface RunningNode {
  readonly view: NodeView
  /**
   * Resolves when the node serves the content of its store, or immediately if nothing is mirrored.
   * @throws Error if `signal` aborts or the node stops first
   */
  whenReady(options?: { readonly signal?: AbortSignal }): Promise<void>
  /** Returns why a pull would not find the peers' images yet, or undefined once the node has joined and loaded the catalog. */
  joinPending(): string | undefined
  /** Reloads config.yaml, registries.yaml and the trust files. An invalid file changes nothing. */
  reload(): Promise<void>
  /** Leaves the cluster, gives running transfers the grace period to finish, and closes all listeners. */
  stop(): Promise<void>
}
