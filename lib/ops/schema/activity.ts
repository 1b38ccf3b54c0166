import type {
  ClusterActivityView,
  EventView,
  ExplainView,
  HistoryView,
  TransfersView,
  TransferView,
} from '../../core/activity-view.ts'
import { explainOutcomes, stepCodes } from '../../core/explain-codes.ts'
import { choice, flag, list, nullable, number, object, optional, text, time } from './shape.ts'
import { requestReason, requestSource, whereCode } from './words.ts'

const traffic = { here: number, neighbours: number, upstream: number, given: number }

const transfer = object<TransferView>(
  {
    id: number,
    state: choice('running', 'done', 'broken', 'missed'),
    registry: nullable(text),
    repository: text,
    target: text,
    source: requestSource,
    from: list(text),
    client: nullable(text),
    bytes: number,
    sizeBytes: nullable(number),
    startedAt: time,
    durationMs: number,
    reason: text,
    reasonCode: optional(requestReason),
  },
  'Transfer',
)

export const transfers = object<TransfersView>(
  { running: list(transfer), recent: list(transfer) },
  'Transfers',
)

export const history = object<HistoryView>(
  {
    stepMs: number,
    slots: list(
      object<HistoryView['slots'][number]>({ at: time, requests: number, misses: number, ...traffic }),
    ),
  },
  'History',
)

export const clusterActivity = object<ClusterActivityView>(
  {
    asked: number,
    answered: number,
    ...traffic,
    nodes: list(
      object<ClusterActivityView['nodes'][number]>({
        name: text,
        peerId: text,
        bytesPerSecond: number,
        ...traffic,
      }),
    ),
  },
  'ClusterActivity',
)

export const explain = object<ExplainView>(
  {
    query: text,
    digest: nullable(text),
    code: whereCode,
    outcome: optional(choice(...explainOutcomes)),
    verdict: text,
    steps: list(
      object<ExplainView['steps'][number]>({
        step: choice('hosts', 'rule', 'tag', 'content', 'order', 'fallback'),
        state: choice('good', 'warning', 'bad'),
        code: optional(choice(...new Set(Object.values(stepCodes).flat()))),
        text,
      }),
    ),
    content: list(
      object<ExplainView['content'][number]>({
        digest: text,
        kind: choice('index', 'manifest', 'config', 'layer'),
        sizeBytes: nullable(number),
        here: flag,
        holders: list(text),
        holdersCount: number,
      }),
    ),
    last: list(transfer),
  },
  'Explain',
)

export const event = object<EventView>(
  {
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
    subject: text,
    reasonCode: optional(requestReason),
    text,
  },
  'Event',
)
