import { readFile } from 'node:fs/promises'
import { parse } from 'smol-toml'
import type { ContainerdVersion } from '../../adapters/containerd-config/cri-settings.ts'
import { advice } from '../../base/core/advice.ts'
import { type CheckLine, warning } from '../../base/core/check-line.ts'

/**
 * Reports the nerdctl setting that hosts.toml cannot preserve. With containerd 1.x, nerdctl tries plain HTTP only after a TLS error,
 * which the mirror's 404 hides.
 */
export async function nerdctlLines(
  versionOf: () => Promise<ContainerdVersion>,
  file = '/etc/nerdctl/nerdctl.toml',
): Promise<CheckLine[]> {
  const settings = await readFile(file, 'utf8')
    .then((text) => parse(text))
    .catch(() => undefined)
  if (settings?.insecure_registry !== true || (await versionOf())[0] >= 2) return []
  const detail = `${file} sets insecure_registry, but with containerd 1.x nerdctl does not fall back to plain HTTP behind a mirror; add endpoint: ["http://HOST:PORT"] under ${advice.key('mirrors')} for each such registry`
  return [{ what: 'nerdctl', ...warning('CONFIG_INEFFECTIVE', detail) }]
}
