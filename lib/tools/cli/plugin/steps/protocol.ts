/**
 * `import`, `remove` and `rehearse` run steps in the pods, with `starling plugin STEP`. A step reads one JSON request, and prints one JSON
 * message on each line. The plugin builds every request, so a pod's result never makes another node run a command. An incompatible
 * change needs a new name for the step, because the pods' version can differ from the plugin's.
 */
import type { Build, Entry, Removal } from '../../../../base/archive/import-entries.ts'
import {
  flag,
  list,
  nullable,
  number,
  object,
  optional,
  orUndefined,
  type TypedSchema,
  type TypeOf,
  text,
} from '../../../../base/core/api/shape.ts'
import type { Digest } from '../../../../base/core/digest.ts'
import {
  blobReadSchema,
  type NeededBlob,
  type PullQuery,
  rehearsedPullSchema,
} from '../../../../base/core/rehearsal.ts'
import type { NewBuild } from '../../../../images/import/desired/placement.ts'
import { holdingSchema } from '../../../../images/import/remove.ts'

/** The operator's options of an import. */
export interface ImportChoices {
  readonly copies?: string | undefined
  readonly maxDisk?: number | undefined
  readonly node?: string | undefined
  /** True without an image. */
  readonly repair?: string | true | undefined
}

/** A build, and the nodes that take its first copies. */
export interface PlacedBuild {
  readonly build: Build
  readonly nodes: readonly string[]
}

/** `id` identifies the staged names of one import. */
export interface StepRequests {
  /** On any node: proposes another receiver if disk space is scarce. */
  'choose-receiver': { readonly sizeBytes: number; readonly maxDisk: number | undefined }
  /** On the receiving node: stages the archive on standard input, so this request is an argument. */
  receive: {
    readonly id: string
    readonly path: string
    readonly platform: string | undefined
    readonly name: string | undefined
    readonly maxDisk: number | undefined
  }
  /** On the receiving node: refuses the import, or declares its entries there. */
  plan: {
    readonly choices: ImportChoices
    readonly staged: readonly NewBuild[]
    readonly recorded: readonly Entry[]
  }
  /** On every other node: declares the entries, and waits until the node has applied them. */
  apply: { readonly placed: readonly PlacedBuild[] }
  /** On the receiving node: waits for the copies, without those of the `missed` nodes. */
  finish: { readonly id: string; readonly placed: readonly PlacedBuild[]; readonly missed: readonly string[] }
  /** After a refusal or Ctrl-C: stops the import's running step, and deletes its staged names. */
  discard: { readonly id: string }
  /** On any node: lists the entries that the cluster knows. */
  entries: Record<string, never>
  /** On every node: reports its names of the images, and of all builds of the tags or repositories in `allBuilds`. */
  survey: { readonly images: readonly string[]; readonly allBuilds: readonly string[] }
  /** On every node: passes the removals of imports to the reconciler, and deletes the other images. */
  delete: {
    readonly ended: readonly { readonly entry: Removal; readonly digests: readonly Digest[] }[]
    readonly deleted: readonly { readonly image: string; readonly digests: readonly Digest[] }[]
  }
  /** On every node: predicts these pulls in an outage, and reports the images that the kubelet has. */
  rehearse: { readonly pulls: readonly PullQuery[]; readonly listsBlobs: boolean }
  /** On one node for each blob: verifies its digest. */
  'read-blobs': { readonly blobs: readonly NeededBlob[] }
}

export type StepName = keyof StepRequests

/** The plugin defines the keyword `entry`. */
const entry: TypedSchema<Entry> = { json: { entry: 'any' } }
const build: TypedSchema<Build> = { json: { entry: 'build' } }
const digest: TypedSchema<Digest> = { json: { type: 'string', pattern: '^sha256:[0-9a-f]{64}$' } }
const newBuild = object({
  name: text,
  digest,
  platforms: list(text),
  sizeBytes: number,
  via: optional(text),
  spellings: optional(list(text)),
})

const schemas = {
  'choose-receiver': object({ node: orUndefined(text) }),
  receive: object({ staged: list(newBuild) }),
  /** `added` has the new entries of the ConfigMap. */
  plan: object({ added: list(entry), placed: list(object({ build, nodes: list(text) })) }),
  /** `outdated` has the names whose tag the node could not move. */
  apply: object({ outdated: list(text), failure: orUndefined(text) }),
  /** For each build, `pinned` has the nodes with a copy, or null if a later entry has replaced it. */
  finish: object({ pinned: list(nullable(list(text))), warnings: list(text) }),
  discard: object({}),
  /** The workstation's clock may be wrong, so a revision uses the node's. */
  entries: object({ entries: list(entry), nowMs: number }),
  survey: object({ holdings: list(holdingSchema) }),
  delete: object({}),
  rehearse: object({ reports: list(rehearsedPullSchema), hasBootEntry: flag }),
  'read-blobs': object({ reads: list(blobReadSchema) }),
} satisfies Record<StepName, unknown>

export type StepResult<Name extends StepName> = TypeOf<(typeof schemas)[Name]>

export const resultSchemas: { readonly [Name in StepName]: TypedSchema<StepResult<Name>> } = schemas

const anyObject: TypedSchema<object> = { json: { type: 'object' } }

/** A message without fields shows that the step is alive. The last one has `result` or `error`. */
export const messageSchema = object({
  note: optional(text),
  progress: optional(object({ readBytes: number, totalBytes: number, images: orUndefined(number) })),
  result: optional(anyObject),
  error: optional(object({ code: text, lines: list(text) })),
})

export type StepMessage = TypeOf<typeof messageSchema>
