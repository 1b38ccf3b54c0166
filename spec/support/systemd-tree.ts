import { existsSync, rmSync } from 'node:fs'
import { mkdir, mkdtemp, readFile, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { parseEnv } from 'node:util'
import { onEarlyExit, runOrFail } from './processes.ts'
import { skipWithout } from './requirements.ts'
import { installationFailed, mayFetch, testCache } from './test-cache.ts'

const packages = ['systemd', 'systemd-sysv', 'containerd']

/** The package source of this machine's own release, as a line of sources.list. */
async function ownSource(suite: string): Promise<string> {
  const format = '$(REPO_URI) $(RELEASE) $(COMPONENT)'
  const args = ['indextargets', '--no-release-info', '--format', format, 'Created-By: Packages']
  const { stdout } = await runOrFail('apt-get', args)
  const source = stdout.split('\n').find((line) => line.endsWith(` ${suite} main`))
  if (source === undefined) throw new Error(`this machine has no package source for ${suite}`)
  return `deb ${source}`
}

/** Concurrent runs are safe, because the directory appears atomically. */
async function bootstrap(suite: string, target: string): Promise<void> {
  await mkdir(dirname(target), { recursive: true })
  const dir = await mkdtemp(join(dirname(target), '.fetch-'))
  const forget = onEarlyExit(() => rmSync(dir, { recursive: true, force: true }))
  try {
    const root = join(dir, 'root')
    const options = [
      '--mode=root',
      '--variant=apt',
      `--include=${packages.join(',')}`,
      '--dpkgopt=force-unsafe-io',
      '--aptopt=APT::Sandbox::User "root"',
    ]
    // The private mount namespace releases the tree's /proc, /sys and /dev even if mmdebstrap is killed.
    const words = ['--mount', 'mmdebstrap', ...options, suite, root, await ownSource(suite)]
    await runOrFail('unshare', words, { timeoutMs: 5 * 60_000 })
    await rename(root, target).catch((error: unknown) => {
      if (!existsSync(target)) throw error
    })
  } finally {
    forget()
    await rm(dir, { recursive: true, force: true })
  }
}

/**
 * Finds or creates a minimal installation of this machine's distribution, with systemd and containerd. Otherwise returns
 * the reason to skip the tests that boot it.
 */
export async function findSystemdTree(): Promise<{ readonly path: string } | { readonly missing: string }> {
  const missing = skipWithout('root', 'mmdebstrap', 'unshare', 'nsenter', 'setpriv', 'findmnt')
  if (missing !== false) return { missing }
  const { VERSION_CODENAME: suite = '' } = parseEnv(await readFile('/etc/os-release', 'utf8'))
  const path = join(testCache('systemd'), suite)
  if (existsSync(path)) return { path }
  if (!mayFetch()) return { missing: 'the minimal system was not fetched' }
  return bootstrap(suite, path).then(
    () => ({ path }),
    (error: unknown) => ({ missing: installationFailed(`the minimal system can't be created: ${error}`) }),
  )
}
