import { type CheckLine, costs } from '../../core/check-line.ts'
import type { RegistrySummary } from '../../core/cluster.ts'
import type { ResolveTags } from '../../core/config.ts'
import type { StoreStatus } from '../../core/content-store.ts'
import type {
  AccusationView,
  AvoidedView,
  ClusterStatusView,
  DrainView,
  FlightView,
  ImageView,
  ImportView,
  KeepView,
  PeerFlightView,
  PeerView,
  QuarantineView,
  ReadyView,
  RequestView,
  StatusView,
  WhereView,
} from '../../core/ops-view.ts'
import { type PrivateProblem, privateProblemReasons } from '../../core/private-problem.ts'
import { type Problem, problemCodes, severities } from '../../core/problems.ts'
import {
  choice,
  flag,
  list,
  nullable,
  number,
  object,
  optional,
  record,
  type TypedSchema,
  text,
  time,
} from './shape.ts'
import { memberState, requestReason, requestSource, whereCode } from './words.ts'

const registry = object<RegistrySummary>(
  {
    registry: text,
    origins: number,
    localDigests: number,
    localTags: number,
    localImages: number,
    digests: number,
    tags: number,
    disputedTags: number,
  },
  'Registry',
)
export const registries = list(registry)

const accusation = {
  name: text,
  peerId: text,
  since: time,
  until: time,
  digest: text,
  reason: text,
}
const quarantine = object<QuarantineView>({ ...accusation, times: number }, 'Quarantine')

const flight = object<FlightView>(
  {
    registry: text,
    digest: text,
    role: choice('lead', 'follow', 'steward'),
    steward: nullable(text),
    leader: nullable(text),
    parent: nullable(text),
    state: choice('absent', 'open', 'done', 'gone', 'wrong', 'stuck'),
    reachedBytes: number,
    sizeBytes: nullable(number),
    savedBytes: number,
    participants: number,
    tree: list(
      object<FlightView['tree'][number]>({
        node: text,
        parent: nullable(text),
        leads: flag,
        reachedBytes: number,
      }),
    ),
  },
  'Flight',
)

const imports = object<ImportView>(
  {
    folder: text,
    problem: optional(text),
    current: optional(
      object<NonNullable<ImportView['current']>>({
        file: text,
        readBytes: number,
        totalBytes: number,
        bytesPerSecond: number,
        images: optional(number),
        filesLeft: number,
      }),
    ),
    files: list(
      object<ImportView['files'][number]>({
        file: text,
        images: list(text),
        missing: optional(list(text)),
        problem: optional(text),
        waiting: list(
          object<{ readonly name: string; readonly reason: string }>({ name: text, reason: text }),
        ),
      }),
    ),
    leftAlone: optional(
      list(object<{ readonly file: string; readonly reason: string }>({ file: text, reason: text })),
    ),
  },
  'Imports',
)

const cluster = object<ClusterStatusView>(
  {
    servers: list(text),
    follows: nullable(text),
    embeddedRegistry: flag,
    revision: text,
    rotation: nullable(
      object<NonNullable<ClusterStatusView['rotation']>>({
        kind: choice('psk', 'ca'),
        stage: choice('spread', 'switch'),
        back: flag,
      }),
    ),
    revoked: list(text),
  },
  'Cluster',
)

const resolveTags: TypedSchema<ResolveTags> = { json: { enum: [true, false, 'fresh'] } }

const privateImages: TypedSchema<NonNullable<StatusView['private']>['images']> = {
  json: { anyOf: [{ const: 'auto' }, list(text).json] },
}

const problemCode = choice(...problemCodes)

const problem = object<Problem>(
  { code: problemCode, severity: choice(...severities), message: text, fix: text },
  'Problem',
)

const checkLine = object<CheckLine>(
  {
    what: text,
    verdict: choice('ok', 'warning', 'wrong'),
    code: optional(problemCode),
    detail: text,
    fix: optional(text),
    lines: optional(list(text)),
    cost: optional(choice(...costs)),
  },
  'CheckLine',
)

export const status = object<StatusView>(
  {
    name: text,
    peerId: text,
    version: text,
    role: choice('agent', 'server'),
    zone: text,
    startedAt: time,
    uptimeMs: number,
    sharing: object<StatusView['sharing']>({ active: flag, reason: text }),
    resolveTags: optional(record(resolveTags)),
    private: optional(
      object<NonNullable<StatusView['private']>>({ images: privateImages, open: list(text) }),
    ),
    privateProblems: optional(
      list(object<PrivateProblem>({ reason: choice(...privateProblemReasons), detail: text })),
    ),
    registryListen: list(text),
    p2pListen: list(text),
    udp: flag,
    store: object<StoreStatus>({
      kind: choice('containerd', 'oci-layout'),
      state: choice('connected', 'waiting', 'stopped'),
      version: optional(text),
      problem: optional(text),
      contentProblem: optional(text),
      sinceMs: number,
    }),
    members: object<StatusView['members']>({
      alive: number,
      suspect: number,
      stalled: number,
      dead: number,
      left: number,
    }),
    connections: number,
    registries,
    certificates: list(object<StatusView['certificates'][number]>({ name: text, notAfter: time })),
    imports: optional(imports),
    cluster: optional(cluster),
    keep: optional(object<KeepView>({ by: nullable(text), short: optional(number) })),
    flights: optional(list(flight)),
    quarantine: optional(
      object<NonNullable<StatusView['quarantine']>>({
        peers: list(quarantine),
        by: list(object<AccusationView>(accusation, 'Accusation')),
      }),
    ),
    containerd: optional(list(checkLine)),
    contacts: optional(list(text)),
    problems: list(text),
    problemDetails: optional(list(problem)),
  },
  'Status',
)

const peer = object<PeerView>(
  {
    name: text,
    peerId: text,
    self: flag,
    state: memberState,
    incarnation: number,
    since: time,
    addresses: list(text),
    registryPort: number,
    zone: text,
    role: text,
    version: text,
    registries: list(text),
    registriesCount: number,
    digests: number,
    rttMs: nullable(number),
    connected: flag,
    quarantine: optional(quarantine),
    avoided: optional(
      object<AvoidedView>({
        cause: choice('failed', 'slower-than-peer', 'slower-than-registry', 'unresponsive'),
        reason: text,
        since: time,
        until: time,
      }),
    ),
    flights: optional(
      list(
        object<PeerFlightView>(
          {
            registry: text,
            digest: text,
            role: choice('lead', 'follow'),
            parent: nullable(text),
            reachedBytes: number,
            sizeBytes: nullable(number),
          },
          'PeerFlight',
        ),
      ),
    ),
  },
  'Peer',
)
export const peers = list(peer)

const image = object<ImageView>(
  {
    reference: text,
    registry: text,
    repository: text,
    tag: text,
    digest: text,
    local: flag,
    holders: list(text),
    holdersCount: optional(number),
    whole: nullable(list(text)),
    wholeCount: optional(nullable(number)),
  },
  'Image',
)
export const images = list(image)

export const where = object<WhereView>(
  {
    query: text,
    digest: nullable(text),
    verdict: text,
    code: whereCode,
    holders: list(
      object<WhereView['holders'][number]>({
        registry: text,
        name: text,
        peerId: text,
        state: memberState,
        self: flag,
        zone: text,
        address: text,
      }),
    ),
    whole: nullable(list(text)),
    tagHolders: optional(number),
    disputed: list(object<WhereView['disputed'][number]>({ digest: text, holders: number })),
  },
  'Where',
)

export const drain = object<DrainView>(
  {
    name: text,
    peerId: text,
    state: memberState,
    digests: number,
    onlyThereCount: number,
    onlyThere: list(object<DrainView['onlyThere'][number]>({ registry: text, digest: text })),
    imagesCount: number,
    images: list(text),
    copyAs: optional(list(text)),
    verdict: text,
    code: choice('nothing-lost', 'something-lost'),
  },
  'Drain',
)

export const request = object<RequestView>(
  {
    id: text,
    status: number,
    source: requestSource,
    reason: text,
    reasonCode: optional(requestReason),
    shares: list(object<RequestView['shares'][number]>({ peer: text, bytes: number })),
    bytes: number,
    durationMs: number,
  },
  'Request',
)

export const ready = object<ReadyView>(
  { ready: flag, reasons: list(text), passedBy: optional(text) },
  'Ready',
)
export const health = object<{ readonly healthy: boolean }>({ healthy: flag }, 'Health')
