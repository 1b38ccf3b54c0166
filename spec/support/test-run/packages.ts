import { readFileSync } from 'node:fs'
import { runToEnd } from '../processes.ts'
import { findProgram, isRoot } from '../requirements.ts'
import { installationFailed } from '../test-cache.ts'
import { dependencyReader, readSource } from './dependencies.ts'
import { withoutServices } from './services.ts'

/** Debian packages that the gate and release tiers use, each with a program or file that shows whether it is installed. */
export const packages: Readonly<Record<string, string>> = {
  containerd: 'containerd',
  runc: 'runc',
  skopeo: 'skopeo',
  buildah: 'buildah',
  'docker-registry': 'docker-registry',
  iproute2: 'ip',
  nftables: 'nft',
  iptables: 'iptables',
  ethtool: 'ethtool',
  'kubernetes-client': 'kubectl',
  'qemu-user': 'qemu-aarch64',
  'libstdc++6-arm64-cross': '/usr/aarch64-linux-gnu/lib/libstdc++.so.6',
  'libatomic1-arm64-cross': '/usr/aarch64-linux-gnu/lib/libatomic.so.1',
  zsh: 'zsh',
  fish: 'fish',
  prometheus: 'promtool',
  mmdebstrap: 'mmdebstrap',
  chromium: 'chromium',
  shellcheck: 'shellcheck',
  bzip2: 'bzip2',
  lz4: 'lz4',
  'xz-utils': 'xz',
  zstd: 'zstd',
}

const isHelper = (path: string) => path.startsWith('spec/') && !path.startsWith('spec/support/test-run/')
const withHelpers = dependencyReader((path) => (isHelper(path) ? readSource(path) : undefined))

/** Whether the spec or one of its helpers can check for a program, so that it must not start before the installation has ended. */
export const checksForPrograms = (spec: string): boolean =>
  withHelpers([spec]).has('spec/support/requirements.ts')

/** The packages of these specs. A spec or helper needs a package if it checks for programs, and has its name or its program's as a string. */
export function packagesOf(specs: readonly string[]): string[] {
  const texts = [...withHelpers(specs).values()].filter((text) =>
    /\b(?:skipWithout|findProgram)\b/.test(text),
  )
  const isNamed = (name: string) => texts.some((text) => text.includes(`'${name}'`))
  return Object.entries(packages).flatMap(([name, program]) =>
    isNamed(name) || isNamed(program) ? name : [],
  )
}

function isDebian(): boolean {
  try {
    const release = readFileSync('/etc/os-release', 'utf8')
    return /^ID(?:_LIKE)?=.*\b(?:debian|ubuntu)\b/m.test(release)
  } catch {
    return false
  }
}

/**
 * Installs missing test dependencies when running as root on Debian or Ubuntu, and otherwise lists them. Tests whose
 * programs are missing are skipped.
 * @throws Error with `CI=true` if a package cannot be installed
 */
export async function installMissingPackages(
  needed: readonly string[],
  say: (line: string) => void,
): Promise<void> {
  const missing = needed.filter((name) => findProgram(packages[name] ?? name) === undefined)
  if (missing.length === 0) return
  if (!isRoot() || !isDebian() || findProgram('apt-get') === undefined) {
    say(
      installationFailed(
        `Some tests need ${missing.join(' ')}. Run as root on Debian or Ubuntu to install them.`,
      ),
    )
    return
  }
  say(`Installing test dependencies: ${missing.join(' ')}`)
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive', NEEDRESTART_SUSPEND: '1' }
  const aptGet = (...args: string[]) => runToEnd('apt-get', args, { env, timeoutMs: 5 * 60_000 })
  await withoutServices(async () => {
    const update = await aptGet('-q', 'update')
    if (update.code !== 0) say(`apt-get update failed: ${update.stderr.trim()}`)
    // Debian's containerd and runc conflict with Docker's own packages, which must stay.
    const install = await aptGet('-q', '-y', '--no-install-recommends', '--no-remove', 'install', ...missing)
    if (install.code !== 0)
      say(installationFailed(`apt-get install failed, so some tests cannot run: ${install.stderr.trim()}`))
  })
}
