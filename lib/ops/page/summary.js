import { counted, percent, sizeText, withLocalTimes } from './words.js'

/** @import { PeerView, StatusView } from '../../core/ops-view.ts' */
/** @import { ClusterActivityView, TrafficView } from '../../core/activity-view.ts' */

/** @typedef {'good' | 'warning' | 'bad'} Level */

/** Matches the time for which the node lists a dead peer as a problem. */
const missedForMs = 43_200_000

/**
 * Summarizes cluster health and traffic in one or two sentences.
 * @param {StatusView} status
 * @param {readonly PeerView[]} peers
 * @param {ClusterActivityView | null} activity
 * @returns {{ readonly level: Level, readonly nodes: string, readonly traffic: string }}
 */
export function headline(status, peers, activity) {
  const alive = status.members.alive + status.members.suspect
  const missing = peers.filter(isMissing).length
  const all = alive + missing
  const { length } = status.problems
  if (!status.sharing.active) {
    return {
      level: 'bad',
      nodes: `${status.name} is not sharing images:`,
      traffic: `${status.sharing.reason}.`,
    }
  }
  const traffic = activity === null ? '' : trafficSentence(activity)
  if (missing > 0) {
    const nodes = `${alive.toLocaleString('en')} of ${counted(all, 'node')} ${alive === 1 ? 'is' : 'are'} up.`
    return { level: 'bad', nodes, traffic }
  }
  const state = length === 0 ? 'no problems' : counted(length, 'problem')
  const hasError = status.problemDetails?.some(({ severity }) => severity === 'error')
  const level = hasError ? 'bad' : length === 0 ? 'good' : 'warning'
  return { level, nodes: `${counted(all, 'node')}, ${state}.`, traffic }
}

/** @param {TrafficView} activity */
function trafficSentence({ here, neighbours, upstream }) {
  const all = here + neighbours + upstream
  if (all === 0) return 'No images were pulled in the last hour.'
  if (neighbours === 0) return `Nodes pulled ${sizeText(all)} in the last hour, none of it from peers.`
  const share = percent(neighbours, all)
  return `${share}\u00a0% of the last hour’s image data came from peers, saving ${sizeText(neighbours)} of registry traffic.`
}

/**
 * Lists the node's problems, the most serious first. Each is split into a summary (`what`) and its details (`rest`).
 * @param {StatusView} status
 * @returns {{ readonly level: Level, readonly what: string, readonly rest: string, readonly code?: string, readonly fix?: string }[]}
 */
export function attention({ name, sharing, problems, problemDetails = [], contacts = [] }) {
  const isReasonListed = sharing.active || problems.some((problem) => problem.includes(sharing.reason))
  const all = isReasonListed ? problems : [`${name} is not sharing images: ${sharing.reason}`, ...problems]
  return all
    .map((problem) => {
      const text = withLocalTimes(problem)
      const end = endOfWhat(text)
      const details = problemDetails.find(({ message }) => message === problem)
      /** @type {Level} */
      const level = details?.severity === 'error' || contacts.includes(problem) ? 'bad' : 'warning'
      const coded = details && { code: details.code, fix: details.fix }
      return { level, what: text.slice(0, end), rest: text.slice(end), ...coded }
    })
    .sort((a, b) => Number(b.level === 'bad') - Number(a.level === 'bad'))
}

/**
 * Returns the index after the first colon or semicolon outside parentheses.
 * @param {string} problem
 */
function endOfWhat(problem) {
  let depth = 0
  for (let index = 0; index < problem.length; index++) {
    const [letter, next] = [problem[index], problem[index + 1]]
    if (letter === '(') depth += 1
    else if (letter === ')') depth -= 1
    else if (depth <= 0 && (letter === ':' || letter === ';') && next === ' ') return index + 1
  }
  return problem.length
}

/**
 * Reports whether a peer is stalled or failed recently. Long-dead peers are assumed to be decommissioned.
 * @param {PeerView} peer
 */
export function isMissing({ state, since }) {
  return state === 'stalled' || (state === 'dead' && Date.now() - Date.parse(since) < missedForMs)
}
