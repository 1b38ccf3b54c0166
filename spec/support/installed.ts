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

const keys = ['private', 'resolveTags', 'public', 'keepUsed']

interface InstalledSettings {
  readonly [key: string]: unknown
  readonly private: 'credentials'
  readonly public?: object
  resolveTags: unknown
}

/** The configuration keys of a new release. spec/packaging/installed-settings.spec.ts compares them with the chart's output. */
export const installedSettings = Object.fromEntries(
  keys.map((key) => [key, effective[key]]),
) as Readonly<InstalledSettings>

/** The chart adds these. A suite that writes hosts.toml itself omits them. */
export const managedHosts = { manageHosts: true, removeHostsAtStop: true }

/** Removes `installedSettings` from a configuration, because earlier releases reject the newer ones. */
export const withoutInstalled = Object.fromEntries(keys.map((key) => [key, undefined]))

/** The part of `installedSettings` that version 0.8.0 accepts, for comparisons with it or without kept copies. */
export const installed = { private: installedSettings.private, resolveTags: installedSettings.resolveTags }

/** The settings of the suites on access and outages. A release check repeats them with the chart's default for tags. */
export const suiteSettings: InstalledSettings = { ...installedSettings }

/** Added to the suites that the gate runs with other settings. A release check repeats them with the installer's. */
export const addedSettings = {}
