import type { KeepConfig, KeepUsedConfig } from '../core/config.ts'
import { defaultCopyLimit, highestCopyLimit } from '../core/kept-image.ts'
import { parseDiskShare, parseDurationMs, parseSizeBytes } from '../core/units.ts'
import { privateNameOf } from './private-names.ts'
import { duration, flag, integer, list, type Schema, section, text } from './schema-parts.ts'

/** `keep:` of config.yaml. */
export type KeepDocument = readonly { readonly images: string; readonly copies: number }[]

export const keepSchema: Schema = list(
  section(
    'Images and their required number of copies',
    {
      images: text('starling-private-name', 'A registry or repository prefix', 'registry.example.com/app/*'),
      copies: {
        type: 'integer',
        description: 'Minimum number of nodes that hold each image',
        examples: [3],
        minimum: 1,
        maximum: 1000,
      },
    },
    ['images', 'copies'],
  ),
  'Images to keep whether or not they run; the first matching entry applies',
  { default: [], uniqueItems: false, examples: ['[{images: registry.example.com/app/*, copies: 3}]'] },
)

export const keepBudgetSchema = text(
  'starling-size',
  'The disk space on each node for the copies that keep requires',
  '100GiB',
  { default: '100GiB' },
)

/** `docker.io/nginx` is the official image, as in a pod, and also the prefix of that user's images. `docker.io/nginx/*` is only the latter. */
function prefixesOf(text: string): string[] {
  const name = privateNameOf(text) ?? text
  const [, official] = (!/[/*]$/.test(text) && /^docker\.io\/(?!library$)([^/]+)$/.exec(name)) || []
  return official === undefined ? [name] : [name, `docker.io/library/${official}`]
}

/** Returns undefined if there are no rules. */
export function normaliseKeep(keep: KeepDocument, budget: string): KeepConfig | undefined {
  if (keep.length === 0) return undefined
  const rules = keep.flatMap(({ images, copies }) =>
    prefixesOf(images).map((prefix) => ({ images: prefix, copies })),
  )
  return { rules, budgetBytes: parseSizeBytes(budget) ?? 0 }
}

/** `keepUsed:` of config.yaml. */
export interface KeepUsedDocument {
  readonly enabled?: boolean
  readonly period?: string
  readonly copies?: number
  readonly budget?: string
  readonly exclude?: readonly string[]
  readonly crossZones?: boolean
  readonly evictionPercent?: number
  readonly maxPerNode?: number
}

const keepUsedDefaults = { period: '35d', copies: 2, budget: '10%' } as const

export const keepUsedSchema: Schema = section('Copies of the images that containers have used', {
  enabled: flag('Keep these images, so that they can start again without their registry', false),
  period: duration('How long an image is kept after its last use', keepUsedDefaults.period, '1m', '999d'),
  copies: integer('Number of nodes that keep each image', keepUsedDefaults.copies, 1, 16),
  budget: text('starling-disk-share', 'The share of the image disk, or the size, on each node', '20GiB', {
    default: keepUsedDefaults.budget,
  }),
  exclude: list(
    text('starling-private-name', 'A registry or repository prefix', 'registry.example.com/ci'),
    'Registries or repository prefixes that are not kept',
    { default: [], examples: ['[registry.example.com/ci]'] },
  ),
  crossZones: flag('Distribute the copies across zones', false),
  evictionPercent: integer('The usage of the image disk at which the kubelet evicts pods', 85, 50, 99),
  maxPerNode: integer(
    'The most kept copies on each node, including those of rules. Each one slows containerd a little',
    defaultCopyLimit,
    1,
    highestCopyLimit,
  ),
})

/** Returns undefined unless it is enabled. */
export function normaliseKeepUsed(document: Required<KeepUsedDocument>): KeepUsedConfig | undefined {
  const { enabled, period, copies, budget, exclude, crossZones } = document
  if (!enabled) return undefined
  return {
    periodMs: parseDurationMs(period) ?? 0,
    copies,
    budget: parseDiskShare(budget) ?? { bytes: 0 },
    exclude: exclude.flatMap(prefixesOf),
    crossZones,
  }
}

/** States the effect and the disk cost for an installer. */
export function keepUsedText(given: Readonly<Record<string, unknown>> = {}): string {
  const { copies, period, budget } = { ...keepUsedDefaults, ...given }
  const count = Number(copies) === 1 ? '1 copy' : `${copies} copies`
  return `${count} of each image used in the last ${period}, in up to ${budget} of each image disk`
}
