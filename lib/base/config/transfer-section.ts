import type { FlowConfig, TransferConfig } from '../core/config.ts'
import { diskLimits } from '../core/disk-space.ts'
import { parseSizeBytes } from '../core/units.ts'
import { milliseconds } from './config-values.ts'
import { type Filled, fillDefaults } from './fill-defaults.ts'
import { parseRateBytes } from './formats.ts'
import { choice, duration, flag, integer, type Schema, section, text } from './schema-parts.ts'

interface FlowDocument {
  readonly rate?: string
  readonly ratePerPeer?: string
  readonly atOnce?: number
  readonly atOncePerPeer?: number
}

/** `transfer:` of config.yaml. */
export interface TransferDocument {
  readonly verify?: TransferConfig['verify']
  readonly quarantine?: string
  readonly stripeThreshold?: string
  readonly stripeWidth?: number
  readonly readAhead?: string
  readonly metered?: boolean
  readonly lazyPulls?: boolean
  readonly lazyMaxDiskPercent?: number | undefined
  readonly upload?: FlowDocument
  readonly download?: FlowDocument
}

function flow(description: string, atOnce: number, atOncePerPeer: number): Schema {
  return section(description, {
    rate: text('starling-rate', 'Total bandwidth', '50MiB/s', { default: 'unlimited' }),
    ratePerPeer: text('starling-rate', 'Bandwidth per peer', '20MiB/s', { default: 'unlimited' }),
    atOnce: integer('Concurrent requests', atOnce, 1, 4096),
    atOncePerPeer: integer('Concurrent requests per peer', atOncePerPeer, 1, 4096),
  })
}

export const transferSection = section('Transfers between nodes', {
  verify: choice(
    'Verify blobs when sending and receiving them; off trusts every node and disk',
    ['full', 'off'],
    'full',
  ),
  quarantine: duration(
    'First quarantine of a peer that sent corrupt data; it doubles with each repetition, up to a day',
    '1h',
    '1s',
    '30d',
  ),
  stripeThreshold: text('starling-size', 'Larger blobs may come from several holders in parallel', '8MiB', {
    default: '8MiB',
  }),
  stripeWidth: integer('Maximum number of holders for one blob', 4, 1, 16),
  readAhead: text(
    'starling-size',
    'Temporary disk space for layers that arrive before containerd requests them',
    '16GiB',
    { default: '16GiB' },
  ),
  metered: flag(
    'Stay with any peer that delivers data, however slowly, instead of using the registry',
    false,
  ),
  lazyPulls: flag(
    'Let a lazy snapshotter mount layers from peers; running containers then depend on this node',
    false,
  ),
  lazyMaxDiskPercent: {
    type: 'integer',
    description:
      'Disk usage up to which lazily mounted layers are copied into the store; by default 5 below keepUsed.evictionPercent',
    examples: [80],
    minimum: 0,
    maximum: 100,
  },
  upload: flow('Upload limits; excess requests retry or use another holder', 96, 80),
  download: flow('Download limits', 256, 64),
})

/** Applies the defaults and converts to internal units. */
export function normaliseTransfer(given: TransferDocument = {}, limits = diskLimits()): TransferConfig {
  const document = fillDefaults(transferSection, given) as Filled<TransferDocument>
  return {
    verify: document.verify,
    quarantineMs: milliseconds(document.quarantine),
    stripeThresholdBytes: parseSizeBytes(document.stripeThreshold) ?? 0,
    stripeWidth: document.stripeWidth,
    readAheadBytes: parseSizeBytes(document.readAhead) ?? 0,
    metered: document.metered,
    lazyPulls: document.lazyPulls,
    lazyMaxDiskPercent: document.lazyMaxDiskPercent ?? limits.admit,
    upload: normaliseFlow(document.upload),
    download: normaliseFlow(document.download),
  }
}

/** An unlimited rate becomes infinity. */
function normaliseFlow({ rate, ratePerPeer, ...counts }: Filled<FlowDocument>): FlowConfig {
  const bytes = (text: string): number => parseRateBytes(text) ?? Number.POSITIVE_INFINITY
  return { bytesPerSecond: bytes(rate), bytesPerSecondPerPeer: bytes(ratePerPeer), ...counts }
}
