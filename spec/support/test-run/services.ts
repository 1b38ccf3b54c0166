import { existsSync, globSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { onEarlyExit } from '../processes.ts'

/** The links that start a service at boot, with systemd or SysV init. */
const bootLinks = ['etc/systemd/system/*.{wants,requires}/*', 'etc/rc[2-5S].d/S*']

/**
 * Installs packages without starting or enabling their services. A policy script prevents the start (Debian Policy, invoke-rc.d), and new
 * boot links are disabled afterwards. An existing script is restored.
 */
export async function withoutServices(install: () => Promise<void>, root = '/'): Promise<void> {
  const policy = join(root, 'usr/sbin/policy-rc.d')
  const kept = `${policy}.starling-kept`
  const links = () => new Set(globSync(bootLinks, { cwd: root }))
  const enabled = links()
  // A backup from a killed run is still the original.
  if (existsSync(policy) && !existsSync(kept)) renameSync(policy, kept)
  const restore = () => {
    if (existsSync(kept)) renameSync(kept, policy)
    else rmSync(policy, { force: true })
    for (const link of links().difference(enabled)) {
      if (link.startsWith('etc/systemd')) rmSync(join(root, link))
      else renameSync(join(root, link), join(root, link.replace('.d/S', '.d/K')))
    }
  }
  const forget = onEarlyExit(restore)
  try {
    writeFileSync(policy, '#!/bin/sh\nexit 101\n', { mode: 0o755 })
    await install()
  } finally {
    forget()
    restore()
  }
}
