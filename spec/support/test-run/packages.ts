import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { onEarlyExit, runToEnd } from '../processes.ts'
import { findProgram, isRoot } from '../requirements.ts'
import { installationFailed } from '../test-cache.ts'

/** Debian packages that the integration tests use, each with a program that shows whether it is installed. */
const packages: Readonly<Record<string, string>> = {
  containerd: 'containerd',
  runc: 'runc',
  skopeo: 'skopeo',
  umoci: 'umoci',
  buildah: 'buildah',
  'docker-registry': 'docker-registry',
  iproute2: 'ip',
  nftables: 'nft',
  ethtool: 'ethtool',
  'nginx-light': 'nginx',
  'kubernetes-client': 'kubectl',
  'qemu-user': 'qemu-aarch64',
  zsh: 'zsh',
  fish: 'fish',
  prometheus: 'promtool',
  mmdebstrap: 'mmdebstrap',
  chromium: 'chromium',
}

const policyPath = '/usr/sbin/policy-rc.d'

function isDebian(): boolean {
  try {
    const release = readFileSync('/etc/os-release', 'utf8')
    return /^ID(?:_LIKE)?=.*\b(?:debian|ubuntu)\b/m.test(release)
  } catch {
    return false
  }
}

/**
 * Keeps Debian from starting services during installation, with a policy script (Debian Policy, invoke-rc.d). Any
 * existing script is restored afterwards.
 */
async function withoutServiceStarts<T>(work: () => Promise<T>): Promise<T> {
  const kept = `${policyPath}.starling-kept`
  const hadPolicy = existsSync(policyPath)
  if (hadPolicy) renameSync(policyPath, kept)
  const restore = () => {
    if (hadPolicy) renameSync(kept, policyPath)
    else rmSync(policyPath, { force: true })
  }
  const forget = onEarlyExit(restore)
  try {
    writeFileSync(policyPath, '#!/bin/sh\nexit 101\n', { mode: 0o755 })
    return await work()
  } finally {
    forget()
    restore()
  }
}

/**
 * Installs missing test dependencies when running as root on Debian or Ubuntu, and otherwise lists them. Tests whose
 * programs are missing are skipped.
 * @throws Error with `CI=true` if a package cannot be installed
 */
export async function installMissingPackages(say: (line: string) => void): Promise<void> {
  const missing = Object.keys(packages).filter((name) => findProgram(packages[name] ?? name) === undefined)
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
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' }
  const aptGet = (...args: string[]) => runToEnd('apt-get', args, { env, timeoutMs: 5 * 60_000 })
  await withoutServiceStarts(async () => {
    const update = await aptGet('-q', 'update')
    if (update.code !== 0) say(`apt-get update failed: ${update.stderr.trim()}`)
    const install = await aptGet('-q', '-y', '--no-install-recommends', 'install', ...missing)
    if (install.code !== 0)
      say(installationFailed(`apt-get install failed, so some tests cannot run: ${install.stderr.trim()}`))
  })
}
