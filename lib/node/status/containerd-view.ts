import type { ContainerdWatch } from '../../adapters/containerd-config/containerd-watch.ts'
import type { HostsTomlSync } from '../../adapters/hosts-toml/hosts-toml-sync.ts'
import type { SettingsWatcher } from '../../base/config/settings-watcher.ts'
import {
  type CheckLine,
  type CheckResult,
  type Cost,
  mirrorBypassed,
  warning,
} from '../../base/core/check-line.ts'
import type { Credentials } from '../../base/core/credentials.ts'
import type { Clock } from '../../base/core/ports.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import type { Mirror } from '../mirror.ts'
import { mirrorCertificateFault } from './mirror-certificate.ts'
import type { PullDiagnostics } from './pull-diagnostics.ts'

export interface ContainerdSources {
  readonly settings: Pick<SettingsWatcher, 'current'>
  readonly hosts: Pick<HostsTomlSync, 'bypassWarning'>
  readonly containerd: Pick<ContainerdWatch, 'lines' | 'look'>
  readonly pulls: Pick<PullDiagnostics, 'lines'>
  readonly mirror: Pick<Mirror, 'network'>
  readonly credentials: Credentials
  readonly clock: Clock
}

/**
 * Reports whether containerd uses this mirror and whether its content is readable. Status, check, metrics and readiness
 * all use this result. Undefined for other stores, or while nothing is shared.
 */
export function containerdView({
  settings,
  hosts,
  containerd,
  pulls,
  mirror,
  credentials,
  clock,
}: ContainerdSources): readonly CheckLine[] | undefined {
  const network = mirror.network()
  const { config } = settings.current()
  if (config.store.type !== 'containerd' || network === undefined) return undefined
  const bypassWarning = hosts.bypassWarning()
  const rejected = mirrorCertificateFault(config, credentials.current(), clock.wallMs())
  const { contentProblem } = network.store.status()
  const known = [
    ...(bypassWarning === undefined ? [] : [{ what: 'hosts.toml', ...bypassWarning }]),
    ...(rejected === undefined ? [] : [{ what: 'certificates', ...rejected }]),
    ...containerd.lines(),
    ...(contentProblem === undefined ? [] : [{ what: 'content', ...slowContent(contentProblem) }]),
  ]
  return [...known, ...pulls.lines(known)]
}

/** @param reason why blobs cannot be read from files */
export const slowContent = (reason: string): CheckResult =>
  warning(
    'CONTENT_UNREADABLE',
    `${reason}; reads are slower and running downloads are not shared: mount that directory, or let the service read it (below /home: ProtectHome=read-only)`,
    'slower',
  )

const effects: Readonly<Record<Cost, Readonly<Record<'warning' | 'wrong', string>>>> = {
  [mirrorBypassed]: {
    wrong: 'containerd does not use this mirror',
    warning: 'containerd may bypass this mirror',
  },
  'not-shared': {
    wrong: 'images pulled here are not shared',
    warning: 'some images pulled here are not shared',
  },
  slower: { wrong: 'images are shared slowly', warning: 'images are shared slowly' },
}

/** Converts the findings that affect pulls to problems. */
export function costProblems(lines: readonly CheckLine[] = []): Problem[] {
  return lines.flatMap((line) => {
    const { cost, code, verdict } = line
    if (cost === undefined || code === undefined || verdict === 'ok') return []
    return problem(code, `${effects[cost][verdict]}: ${line.detail}`)
  })
}

/** Returns the reason if containerd certainly bypasses this mirror. */
export function bypassReason(lines: readonly CheckLine[] = []): string | undefined {
  return costProblems(lines.filter(({ cost, verdict }) => cost === mirrorBypassed && verdict === 'wrong'))[0]
    ?.message
}

/** Why this node's pulls certainly do not reach the mirror. Undefined if they do, or if that is unknown. It performs no I/O. */
export const bypassOf = (sources: ContainerdSources): string | undefined =>
  bypassReason(containerdView(sources))
