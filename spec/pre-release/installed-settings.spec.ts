// The gate runs these suites with the chart's default for tags.

import { addedSettings, installedSettings } from '../support/installed.ts'

Object.assign(addedSettings, installedSettings)
await import('../integration/airgap-containerd.spec.ts')
await import('../integration/cluster-import.long.spec.ts')
