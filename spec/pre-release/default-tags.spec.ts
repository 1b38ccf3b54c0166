// The gate runs these suites with the installer's settings.

import { suiteSettings } from '../support/installed.ts'

suiteSettings.resolveTags = true
await import('../integration/private-credentials.long.spec.ts')
await import('../integration/embedded-mirror.spec.ts')
