import type { Entry } from '../../base/archive/import-entries.ts'
import type { NodeSettings } from '../../base/config/settings-watcher.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { Subscribable } from '../../base/core/ports.ts'
import { imageTests } from './keep-facts.ts'
import type { KeepPolicy } from './plan/policy.ts'
import type { ServerRules } from './server-rules.ts'

interface PolicySources {
  readonly settings: Subscribable<NodeSettings>
  readonly isRemoving: (digest: Digest) => boolean
  readonly imports: () => readonly Entry[]
  readonly serverRules: ServerRules
  readonly hasServers: boolean
}

/** Returns a function whose result is the same object until a source changes. */
export function currentPolicy({
  settings,
  isRemoving,
  imports,
  serverRules,
  hasServers,
}: PolicySources): () => KeepPolicy {
  let known: { readonly inputs: readonly unknown[]; readonly policy: KeepPolicy } | undefined
  return () => {
    const inputs = [settings.current(), imports(), serverRules.current, serverRules.isKnown]
    if (known?.inputs.every((input, index) => input === inputs[index])) return known.policy
    const { config } = settings.current()
    const followsServers = hasServers && config.keep === undefined && config.spread
    const policy = {
      used: config.keepUsed,
      rules: followsServers ? serverRules.current : config.keep,
      awaitsRules: followsServers && !serverRules.isKnown,
      diskLimits: config.diskLimits,
      maxCopies: config.maxKeptCopies,
      ...imageTests(config, imports(), isRemoving),
    }
    known = { inputs, policy }
    return policy
  }
}
