import { stringify } from 'yaml'
import { archiveName, executableName, platforms } from './executables.ts'

export const krewFile = 'starling-krew.yaml'

/**
 * Generates the plugin's manifest for Krew: https://krew.sigs.k8s.io/docs/developer-guide/plugin-manifest/
 * @param url the directory from which users download the release's files
 * @param sums the SHA-256 of each of those files, by its name
 */
export function krewManifest(version: string, url: string, sums: ReadonlyMap<string, string>): string {
  const released = platforms.filter((platform) => sums.has(archiveName(platform)))
  const spec = {
    version: `v${version}`,
    shortDescription: 'Install and operate a peer-to-peer registry mirror',
    description:
      'Installs and operates Starling, a peer-to-peer registry mirror for containerd clusters.\nIt contains the chart and the program that the nodes run.\n',
    caveats: 'The installer needs Helm. On Linux, the plugin needs glibc, libstdc++ and libatomic.\n',
    platforms: released.map((platform) => ({
      selector: { matchLabels: { os: platform.os, arch: platform.arch } },
      uri: `${url.replace(/\/$/, '')}/${archiveName(platform)}`,
      sha256: sums.get(archiveName(platform)),
      bin: executableName,
    })),
  }
  const header = { apiVersion: 'krew.googlecontainertools.github.com/v1alpha2', kind: 'Plugin' }
  return stringify({ ...header, metadata: { name: 'starling' }, spec }, { lineWidth: 0 })
}
