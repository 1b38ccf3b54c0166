import { open } from 'node:fs/promises'
import { join } from 'node:path'
import type { RegistriesPlan } from '../../../base/config/registries-file.ts'
import type { NodeConfig } from '../../../base/core/config.ts'
import { ignoreErrors } from '../../../base/core/errors.ts'
import { withoutSecrets } from '../../../base/core/secret-text.ts'

/** Shorter secrets are not redacted because they would match ordinary words. */
const minLength = 8
/** Distinguishes keys and tokens from the other words in their files. */
const minKeyLength = 16
const maxFileSizeBytes = 65_536

/** Returns the password of a URL, both as written and percent-decoded. */
function passwordsIn(url: string): string[] {
  const [, userInfo] = /^(?:[a-z][a-z0-9+.-]*:\/\/)?([^/]*)@/i.exec(url) ?? []
  if (userInfo === undefined) return []
  const password = userInfo.slice(userInfo.indexOf(':') + 1)
  return [password, ignoreErrors(() => decodeURIComponent(password)) ?? password]
}

function passwordsOf({ hosts, entries }: RegistriesPlan): string[] {
  const headers = Object.values(hosts).flatMap(({ authorization = '' }) => {
    const coded = authorization.replace(/^Basic /, '')
    const text = Buffer.from(coded, 'base64').toString('utf8')
    return [coded, text.slice(text.indexOf(':') + 1)]
  })
  return [...headers, ...entries.flatMap(({ endpoints }) => endpoints.flatMap(({ url }) => passwordsIn(url)))]
}

/** Returns the strings to redact from a key or token file, or none if the file is unreadable. */
async function wordsOf(path: string): Promise<string[]> {
  try {
    await using file = await open(path)
    const { buffer, bytesRead } = await file.read(Buffer.alloc(maxFileSizeBytes), 0, maxFileSizeBytes, 0)
    const lines = buffer.toString('utf8', 0, bytesRead).replaceAll(/-----.*|#.*/g, '')
    return lines.split(/[\s"',]+/).filter((word) => word.length >= minKeyLength)
  } catch {
    return []
  }
}

/**
 * Returns a function that redacts secrets from text. It matches common secret formats, as well as the exact
 * values found in this host's files and environment.
 */
export async function createRedactor(
  config: NodeConfig | undefined,
  registries: RegistriesPlan | undefined,
  variables: NodeJS.ProcessEnv,
): Promise<(text: string) => string> {
  const secrets = new Set<string>()
  const add = (found: readonly string[]) => {
    for (const secret of found) if (secret.length >= minLength) secrets.add(secret)
  }
  for (const [name, value = ''] of Object.entries(variables))
    if (/proxy$/i.test(name)) add(passwordsIn(value))
  if (registries !== undefined) add(passwordsOf(registries))
  if (config !== undefined) {
    const { trust, join: joins, dataDir } = config
    add([joins?.token ?? '', joins?.token?.split(/[.:]/).at(-1) ?? ''])
    const files = [
      trust.psk,
      trust.identity,
      trust.servingKey,
      trust.clientKey,
      join(dataDir, 'node-password'),
    ]
    if (joins?.tokenFile !== undefined) files.push(joins.tokenFile)
    for (const file of files) add(await wordsOf(file))
  }
  // Replace the longest secrets first, because one secret may contain another.
  const ordered = [...secrets].toSorted((a, b) => b.length - a.length)
  return (text) => ordered.reduce((rest, secret) => rest.replaceAll(secret, '[hidden]'), withoutSecrets(text))
}
