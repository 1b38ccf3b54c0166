// Tests that containerd reaches the mirror, when the node starts to share and after each restart of containerd.

import { setTimeout as delay } from 'node:timers/promises'
import { hostsFolderOf, sharesCriImages } from '../adapters/containerd-config/containerd-check.ts'
import type { ContainerdWatch } from '../adapters/containerd-config/containerd-watch.ts'
import { addressOf } from '../adapters/hosts-toml/host-entry.ts'
import { mirrorAccess } from '../adapters/hosts-toml/mirror-access.ts'
import { loopbackProbeName, withProbeName } from '../adapters/hosts-toml/probe-hosts.ts'
import type { NodeSettings } from '../base/config/settings-watcher.ts'
import type { NodeConfig } from '../base/core/config.ts'
import { describeError, systemErrorCode } from '../base/core/errors.ts'
import type { Logger } from '../base/core/ports.ts'
import { isMiss, type ReachResult } from '../base/core/reach-test.ts'
import { untilAborted, upTo } from '../base/system/within.ts'
import { withReachResult } from './status/reach-lines.ts'

export interface ReachWatchOptions {
  readonly config: () => NodeConfig
  /** The time at which the store connected to containerd. Undefined while it is disconnected, or while nothing is shared. */
  readonly connectedMs: () => number | undefined
  /** One attempt. It must not reject. */
  readonly attempt: (signal: AbortSignal) => Promise<ReachResult>
  readonly log: Logger
}

/** The start waits this long for the first result, so that a bypassed node is normally never ready. */
const startWaitMs = 2_000
const retryMs = { first: 250, max: 60_000 }
/** Any file that lists the mirror serves as the model of the test's file. */
const maxModels = 16

/** Adds the test's result to the findings of `watch`, and corrects those that it disproves. `look` starts a test that is due. */
export function withReachTest(
  watch: ContainerdWatch,
  { config, connectedMs, attempt, log }: ReachWatchOptions,
): ContainerdWatch {
  let isStarted = false
  let test: { readonly subject: string; readonly stop: AbortController; result?: ReachResult } | undefined
  /** Resolves when every attempt has removed its directory. */
  let ended: Promise<unknown> = Promise.resolve()

  /** A result applies only while this stays the same. Undefined if the kubelet's pulls do not use this node's files. */
  function currentSubject(): string | undefined {
    const [now, sinceMs] = [config(), connectedMs()]
    const certsDir = hostsFolderOf(now)
    const isUsed = now.store.type === 'containerd' && sharesCriImages(now.store) && certsDir !== undefined
    return isUsed && sinceMs !== undefined ? `${sinceMs} ${now.manageHosts} ${certsDir}` : undefined
  }

  /** Repeats the test until it succeeds or proves to be unsupported, because some repairs need no restart of containerd. */
  async function repeat(signal: AbortSignal, report: (result: ReachResult) => void): Promise<void> {
    let [hasMissed, isBypassed] = [false, false]
    for (let waitMs = retryMs.first; !signal.aborted; waitMs = Math.min(2 * waitMs, retryMs.max)) {
      const result = await attempt(signal)
      if (signal.aborted) return
      if (result.state === 'reached' || result.state === 'unsupported') return report(result)
      // One miss proves nothing, because K3s may just have deleted the test's file together with all of `certs.d`.
      if (isMiss(result) ? hasMissed : !isBypassed) report(result)
      isBypassed ||= hasMissed && isMiss(result)
      hasMissed = isMiss(result)
      await delay(waitMs, undefined, { signal }).catch(() => {})
    }
  }

  /** Resolves with the first result of a new test. */
  async function testIfDue(): Promise<void> {
    const subject = isStarted ? currentSubject() : undefined
    if (subject === test?.subject) return
    test?.stop.abort()
    const next: typeof test = subject === undefined ? undefined : { subject, stop: new AbortController() }
    test = next
    if (next === undefined) return
    const first = Promise.withResolvers<void>()
    const repeating = repeat(next.stop.signal, (result) => {
      if (isMiss(result) && result.state !== next.result?.state)
        log.warn(result, 'a test pull by containerd did not reach the mirror')
      next.result = result
      first.resolve()
    })
    ended = ended.then(() => repeating)
    await Promise.race([first.promise, repeating])
  }

  return {
    keepsLayers: watch.keepsLayers,
    lines() {
      const subject = currentSubject()
      if (subject === undefined) return watch.lines()
      return withReachResult(watch.lines(), subject === test?.subject ? test.result : undefined, config())
    },
    look() {
      void testIfDue()
      return watch.look()
    },
    async start() {
      isStarted = true
      await Promise.all([watch.start(), upTo(startWaitMs, testIfDue())])
    },
    async stop() {
      isStarted = false
      await Promise.all([testIfDue(), watch.stop(), ended])
    },
  }
}

const withoutCri: ReachResult = { state: 'unsupported', reason: 'containerd does not serve CRI' }

/** Makes containerd send one request through a copy of the mirror's entry in hosts.toml. Never rejects. */
export async function attemptReach(
  { config, mirrors }: Pick<NodeSettings, 'config' | 'mirrors'>,
  signal: AbortSignal,
): Promise<ReachResult> {
  const { store, certsDir } = config
  if (store.type !== 'containerd') return withoutCri
  try {
    const { mayServeCri, reachPull } = await import('../adapters/stores/containerd/reach-pull.ts')
    if (!(await untilAborted(mayServeCri(store.socket), signal))) return withoutCri
    const pull = (name: string) => reachPull(store.socket, name, signal)
    const [url, name] = [addressOf(mirrorAccess(config)), loopbackProbeName()]
    for (const registry of [...mirrors.names.slice(0, maxModels), '*', 'docker.io']) {
      const result = await withProbeName(certsDir, registry, url, pull, { signal, name })
      if (result !== undefined) return result
    }
    return { state: 'inconclusive', reason: `no hosts.toml in ${certsDir} lists the mirror` }
  } catch (error) {
    return ['EROFS', 'EACCES', 'EPERM'].includes(systemErrorCode(error) ?? '')
      ? { state: 'unsupported', reason: `Starling cannot write to ${certsDir}` }
      : { state: 'inconclusive', reason: describeError(error) }
  }
}
