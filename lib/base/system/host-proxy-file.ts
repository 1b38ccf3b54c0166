// The file in which a pod's init container hands containerd's proxy to Starling. It is next to the copies of the host's CAs.

import { existsSync, readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'

export const proxyVariables = ['HTTPS_PROXY', 'HTTP_PROXY', 'NO_PROXY'] as const

const fileIn = (dir: string) => join(dir, 'proxy.json')

/** A proxy's URL may contain a password. */
export const saveHostProxy = (dir: string, variables: Readonly<Record<string, string>>): Promise<void> =>
  writeFile(fileIn(dir), JSON.stringify(variables), { mode: 0o600 })

/** Adds the saved variables to an environment, unless the operator has set any of them, even to an empty value. */
export function adoptHostProxy(env: NodeJS.ProcessEnv): void {
  const dir = env.STARLING_HOST_CA_DIR
  const isChosen = proxyVariables.some((name) => name in env || name.toLowerCase() in env)
  if (dir === undefined || isChosen || !existsSync(fileIn(dir))) return
  Object.assign(env, JSON.parse(readFileSync(fileIn(dir), 'utf8')))
}
