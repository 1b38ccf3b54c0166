import { planInstall } from '../../lib/tools/cluster-installer/plan/plan.ts'
import { readChart } from '../../lib/tools/cluster-installer/release.ts'

const { values, effective } = planInstall({
  ...(await readChart()),
  program: { digest: '', parts: 0, version: '' },
  given: {},
  release: undefined,
  nodes: [],
  ownPorts: new Map(),
  inspections: new Map(),
})

/** The chart's values for a new release of `kubectl starling install`. */
export const installedValues = values

/** The chart's defaults for the configuration. spec/packaging/installed-settings.spec.ts compares them with its output. */
export const installedSettings = Object.fromEntries(
  ['private', 'resolveTags', 'public', 'keepUsed'].map((key) => [key, effective[key]]),
) as { readonly [key: string]: unknown; readonly private: 'credentials'; readonly public?: object }

/** The chart adds these. A suite that writes hosts.toml itself omits them. */
export const managedHosts = { manageHosts: true, removeHostsAtStop: true }

/** The program's defaults. A released build needs them in its configuration, to behave like this one. */
export const defaultModes = { private: 'credentials', resolveTags: 'current' } as const
