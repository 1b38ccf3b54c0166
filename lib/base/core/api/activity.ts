import { explainOutcomes, stepCodes } from '../explain-codes.ts'
import { requestReason, requestSource, whereCode } from './enums.ts'
import { choice, flag, list, nullable, number, object, optional, text, time } from './shape.ts'

const traffic = {
  /** Served from the node's own store. */
  here: number,
  neighbours: number,
  /** Downloaded from the registry. */
  upstream: number,
  /** Uploaded to peers. */
  given: number,
}

export const trafficTotals = object(traffic)

export const history = object(
  {
    /** The length of one time slot. */
    stepMs: number,
    /** The slots of up to 12 hours, oldest first. The last one is still open. */
    slots: list(
      object({
        at: time,
        requests: number,
        /** Requests that fell back to the registry. */
        misses: number,
        ...traffic,
      }),
    ),
  },
  'History',
)

export const clusterActivity = object(
  {
    asked: number,
    answered: number,
    ...traffic,
    nodes: list(
      object({
        name: text,
        peerId: text,
        /** The node's current upload rate. */
        bytesPerSecond: number,
        ...traffic,
      }),
    ),
  },
  'ClusterActivity',
)

export const transfer = object(
  {
    /** A sequence number that restarts with the node. */
    id: number,
    /** The same for all requests of one pull. Absent for the request of a peer. */
    pull: optional(number),
    state: choice('running', 'done', 'broken', 'missed'),
    registry: nullable(text),
    repository: text,
    /** The requested tag or digest. */
    target: text,
    source: requestSource,
    /** The peers that served data, in order. */
    from: list(text),
    /** The requesting peer, or null for a local client. */
    client: nullable(text),
    bytes: number,
    sizeBytes: nullable(number),
    startedAt: time,
    durationMs: number,
    /** The routing decision and its reason, in one line. */
    reason: text,
    reasonCode: requestReason,
    /** For containerd's manifest requests: the image was `stored` after it, was already `present`, or stayed `absent`. */
    image: optional(choice('stored', 'present', 'absent')),
    /** For a miss: why the registry was unreachable at about that time. */
    registryProblem: optional(text),
  },
  'Transfer',
)

export const transfers = object(
  {
    running: list(transfer),
    /** Recently finished requests, newest first. */
    recent: list(transfer),
  },
  'Transfers',
)

export const explain = object(
  {
    query: text,
    digest: nullable(text),
    /** Which nodes hold the digest. */
    code: whereCode,
    /** The machine-readable verdict. */
    outcome: choice(...explainOutcomes),
    /** One line: where the bytes would come from, and why. */
    verdict: text,
    /** The safest remedy, if the pull fails or misses the cluster for a reason that an operator can remove. */
    fix: optional(text),
    /** Why any pod may pull the image. Absent if it is private, if no node holds it, or if `private` is unset. */
    basis: optional(
      object({
        kind: choice('endpoint', 'import', 'setting', 'provisional'),
        /** The endpoint's URL, the imported name or the setting. Null if only another node knows it. */
        name: nullable(text),
      }),
    ),
    steps: list(
      object({
        /** `hosts`: the hosts.toml in use. `rule`: the matching configuration rule. `order`: the ranking of holders. */
        step: choice('hosts', 'rule', 'tag', 'content', 'order', 'fallback'),
        state: choice('good', 'warning', 'bad'),
        code: choice(...new Set(Object.values(stepCodes).flat())),
        text,
      }),
    ),
    /** The image's manifests, config and layers. Empty if no node serves the manifest. */
    content: list(
      object({
        digest: text,
        kind: choice('index', 'manifest', 'config', 'layer'),
        sizeBytes: nullable(number),
        here: flag,
        /** The names of up to 100 peers that hold it. */
        holders: list(text),
        holdersCount: number,
      }),
    ),
    /** This node's recent requests for the image, newest first. */
    last: list(transfer),
  },
  'Explain',
)

export const event = object(
  {
    /** A sequence number that restarts with the node. */
    id: number,
    at: time,
    kind: choice('member', 'image', 'pull', 'spread', 'warning'),
    code: choice(
      'joined',
      'left',
      'died',
      'returned',
      'appeared',
      'gone',
      'begun',
      'done',
      'broken',
      'missed',
      'raised',
      'cleared',
    ),
    /** A node name, reference or digest. For a warning, its first words. */
    subject: text,
    /** For a pull that is `missed` or `broken`: the code of the request that caused the event. */
    reasonCode: optional(requestReason),
    /** A one-line description. */
    text,
  },
  'Event',
)
