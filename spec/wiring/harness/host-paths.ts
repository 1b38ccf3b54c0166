// Moves the fixed paths of a pod and its host into temporary directories. Load this before Starling, in a child process with `--import`.

import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { replaceModule } from '../../support/replace-module.ts'

function createDir(): string {
  const dir = mkdtempSync(join(tmpdir(), 'starling-account-'))
  process.once('exit', () => rmSync(dir, { recursive: true, force: true }))
  return dir
}

process.env.TEST_SERVICE_ACCOUNT ??= createDir()
export const accountDir = process.env.TEST_SERVICE_ACCOUNT

await replaceModule('lib/adapters/kubernetes/api-client.ts', (real) => ({
  ...real,
  serviceAccountDir: accountDir,
}))

/** A containerd's settings are known only if a test has written this file. */
const settingsOf = (socket: string) => join(dirname(socket), 'config.toml')

await replaceModule('lib/adapters/containerd-config/containerd-files.ts', (real) => ({
  ...real,
  containerdConfigFiles: (socket: string) => [settingsOf(socket)],
  isKnownSocket: (socket: string) => existsSync(settingsOf(socket)),
}))
