import { advice } from '../../base/core/advice.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { findProblems } from './dependents.ts'
import type { HelmRecord } from './helm-records.ts'
import { type Installation, readInstallation, reportPaused } from './pause.ts'
import { isOlder, rollbackMark, rollbackTarget, wasApplied } from './plan/history.ts'
import { isPaused } from './plan/paused.ts'
import { hasProgram } from './program.ts'
import { applyRecord } from './release.ts'
import type { InstallerSession } from './session.ts'
import type { ClusterTools } from './tools.ts'
import { waitForAgents } from './wait-for-agents.ts'

/** Earlier charts render the cluster's keys. */
const oldestTarget = '0.3.0'
/** Only this version's files name `oldLinkNames`. Earlier versions delete those, and do not rewrite an edited hosts.toml. */
const versionWithLinks = '0.12.0'

export interface Rollback {
  readonly from: HelmRecord
  readonly to: HelmRecord
  readonly staysPaused: boolean
}

export interface RollbackOptions {
  readonly dryRun: boolean
  /** Defaults to the previous version. */
  readonly version: string | undefined
  showPlan(rollback: Rollback): void
}

/**
 * Restores an earlier version with its last settings. Unlike `helm rollback`, this neither starts nor ends a pause.
 * @throws StarlingError INSTALL_FAILED
 */
export async function rollBackCluster(session: InstallerSession, options: RollbackOptions): Promise<void> {
  const { tools } = session
  const installation = await readInstallation(tools)
  const { agent, release, history } = installation
  const last = history.at(-1)
  if (release === undefined || last === undefined)
    throw new StarlingError('INSTALL_FAILED', 'Starling runs here without a Helm history of its own', {
      hint: 'revert the upgrade in Git, or with the tool that installed it',
    })
  const to = await findTarget(tools, installation, options.version)
  const paused = isPaused(last.values, agent)
  // A failed `helm rollback` has recorded the earlier settings, although the pods still have the later ones.
  const from = (last.description.startsWith(rollbackMark) && history.findLast(wasApplied)) || last
  options.showPlan({ from, to, staysPaused: paused })
  if (isOlder(to.version, versionWithLinks) && !isOlder(versionWithLinks, from.version))
    await warnOfEditedFiles(session)
  if (options.dryRun) return
  await session.confirm('Roll back?')
  await applyRecord(tools, release, to, { paused, description: `${rollbackMark} to ${to.number}` })
  session.report(`Applied Starling ${to.version}.`)
  if (paused) reportPaused(session)
  else await waitForAgents(session, to.values.skippedNodes ?? [])
}

async function warnOfEditedFiles(session: InstallerSession): Promise<void> {
  const code = 'HOSTS_BROKEN'
  const detail = `an edited hosts.toml fails its pulls after this rollback; first remove the file that ${advice.plugin('status --cluster')} reports`
  const problems = await findProblems(session.tools, [code])
  if (problems !== undefined) return session.warn(problems.map(({ node }) => ({ code, node, detail })))
  session.report(
    `No pod can check for ${code}. If you have edited a generated hosts.toml, remove it first, because it fails its pulls after this rollback.`,
  )
}

async function findTarget(
  tools: ClusterTools,
  { history }: Installation,
  version: string | undefined,
): Promise<HelmRecord> {
  const refuse = (message: string, hint = 'run bin/kubectl-starling install in a clone of that version') =>
    new StarlingError('INSTALL_FAILED', message, { hint })
  const target = rollbackTarget(history, version)
  if (target === undefined) {
    const known = [...new Set(history.filter(wasApplied).map((revision) => revision.version))]
    const wanted = version === undefined ? 'previous version' : `version ${version}`
    throw refuse(`the release's history has no ${wanted}, only ${known.join(', ') || 'failed revisions'}`)
  }
  if (isOlder(target.version, oldestTarget))
    throw refuse(
      `the chart of ${target.version} could replace the cluster's keys`,
      'see docs/install/older-versions.md#keys-in-helms-history',
    )
  if (!(await hasProgram(tools, target.values)))
    throw refuse(`the ConfigMaps with the program of ${target.version} are missing`)
  return target
}
