import type { ConfigDocument } from '../../lib/base/config/config-document.ts'
import type { EffectiveDocument } from '../../lib/base/config/effective-document.ts'
import { accessPolicy } from '../../lib/base/config/node-config.ts'
import type { AccessPolicy } from '../../lib/base/core/access-policy.ts'
import type { AccessSettings } from '../../lib/base/core/settings.ts'

/** The keys `private` and `public` of config.yaml, and any facts about registries. */
export type GivenAccess = Partial<Pick<EffectiveDocument, 'private'>> &
  Pick<ConfigDocument, 'public'> &
  Omit<AccessSettings, keyof AccessPolicy>

/** Unlike a node, it defaults to no private images and no exceptions, so that a test names each one that it relies on. */
export const resolvedAccess = (given: GivenAccess): AccessSettings => ({
  ...given,
  ...accessPolicy({
    private: given.private ?? [],
    public: { imports: false, repositories: [], duringOutage: false, ...given.public },
  }),
})
