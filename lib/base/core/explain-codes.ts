/** The predicted results of a pull, in the JSON field `outcome` of `explain`. */
export const explainOutcomes = [
  /** This node or its peers serve the complete image. */
  'cluster',
  /** The registry resolves the tag. The cluster serves the content unless the tag has moved. */
  'tag-from-registry',
  /** Some parts come from the registry. */
  'partly-registry',
  /** The image comes from the registry. */
  'registry',
  /** The registry must authorize the pull, so the pod needs valid `imagePullSecrets`. */
  'credentials-required',
  /** Containerd does not use this mirror for the registry, or the embedded mirror serves an image that Starling keeps private. */
  'bypassed',
  /** The pull needs the registry, but the registry is unreachable or lacks the image, or containerd has no endpoint for it. A build without an image for the node's platform fails too. */
  'fails',
] as const

export type ExplainOutcome = (typeof explainOutcomes)[number]

/** The codes that each step of `explain` can report. */
export const stepCodes = {
  hosts: ['mirror-first', 'mirror-later', 'mirror-absent', 'no-directory', 'hosts-unusable', 'config-path'],
  rule: ['mirrored', 'rewritten', 'not-mirrored', 'excluded', 'private', 'air-gapped'],
  tag: [
    'agreed',
    'majority',
    'incomplete',
    'current',
    'moved',
    'not-served',
    'unchecked',
    'upstream-decides',
    'excluded',
    'other-platform',
    'unknown-tag',
    'tag-disputed',
  ],
  content: [
    'complete',
    'incomplete',
    'pre-pull-running',
    'pre-pull-failed',
    'prefetch',
    'disk-low',
    'disk-full',
  ],
  order: ['local', 'peer', 'no-holder', 'holders-unusable', 'holders-avoided', 'waiting-for-leader'],
  fallback: [
    'available',
    'no-fallback',
    'unreachable',
    'credentials-required',
    'rate-limited',
    'not-found',
    'registry-error',
  ],
} as const

export type StepCode = (typeof stepCodes)[keyof typeof stepCodes][number]
