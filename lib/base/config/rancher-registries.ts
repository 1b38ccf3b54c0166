import { type CheckLine, warning, wrong } from '../core/check-line.ts'
import { isShareable } from '../core/cluster.ts'
import { canonicalRegistry } from '../core/reference.ts'
import { someOf } from '../core/some-of.ts'
import { parseEndpointUrl } from './endpoint-url.ts'
import type { RegistriesPlan } from './registries-file.ts'
import { isMirror, rewritesOfMirror } from './rewritten-names.ts'

/** The paths of the registries.yaml of K3s and RKE2. */
export const rancherFiles = ['/etc/rancher/k3s/registries.yaml', '/etc/rancher/rke2/registries.yaml']

/**
 * Checks a K3s or RKE2 file that lists this mirror as an endpoint. They find certificates only by the exact key, and
 * apply rewrites that the mirror must also know.
 */
export function rancherLines(
  theirs: RegistriesPlan,
  ours: RegistriesPlan,
  mirrorUrl: string | undefined,
): CheckLine[] {
  const asking = theirs.entries.filter(({ endpoints }) => endpoints.some((url) => isMirror(url, mirrorUrl)))
  if (asking.length === 0 || mirrorUrl === undefined) return []
  const what = 'K3s or RKE2'
  const lines: CheckLine[] = []
  const endpoint = parseEndpointUrl(mirrorUrl)
  const host = typeof endpoint === 'string' ? '' : endpoint.host
  const settings = theirs.hosts[host]
  if (settings?.key !== host || settings.tls.caFile === undefined || settings.tls.certFile === undefined) {
    const detail = `${theirs.file} lists the mirror without its certificates: they are found only under configs, by the exact key "${host}", with ca_file, cert_file and key_file`
    lines.push({ what, ...wrong('HOSTS_BROKEN', detail) })
  }
  for (const { registry, rewrites } of asking) {
    const known = rewritesOfMirror(ours, registry, mirrorUrl) ?? []
    const text = (list: typeof rewrites) =>
      JSON.stringify(list.map(({ pattern, replacement }) => [pattern, replacement]))
    if (text(rewrites) === text(known)) continue
    const detail = `${theirs.file} rewrites the names of ${registry}, for the mirror too, which then finds no tag: add the same rewrite to ${ours.file}, or set registries in config.yaml to ${theirs.file}`
    lines.push({ what, ...warning('CONFIG_INEFFECTIVE', detail) })
  }
  const apart = wildcardGapWarning(theirs, mirrorUrl)
  return apart === undefined ? lines : [...lines, { what, ...warning('HOSTS_INCOMPLETE', apart) }]
}

/**
 * Warns about registries that `"*"` does not cover. K3s and RKE2 give each host under `configs` its own file, which
 * omits the wildcard's endpoints.
 */
export function wildcardGapWarning(
  theirs: RegistriesPlan,
  mirrorUrl: string | undefined,
): string | undefined {
  const all = theirs.entries.find(({ registry }) => registry === '*')
  if (all?.endpoints.some((url) => isMirror(url, mirrorUrl)) !== true) return undefined
  const named = [URL.parse(mirrorUrl ?? '')?.host, ...theirs.entries.flatMap(({ names }) => names)]
  const apart = Object.keys(theirs.hosts).filter(
    (host) => host !== '*' && isShareable(host) && canonicalRegistry(host) === host && !named.includes(host),
  )
  const [first] = apart
  if (first === undefined) return undefined
  return `"*" does not apply to ${someOf(apart, 3)}, which ${theirs.file} has under configs: add under mirrors there: "${first}": {endpoint: ["${mirrorUrl}"]}`
}
