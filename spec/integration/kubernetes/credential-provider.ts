import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pullSecret } from '../../support/upstream-registry.ts'

/** Returns a kubelet whose credential provider has the valid secret for the repositories below a prefix, such as `host/team`. */
export async function withProvider(kubelet: string, dir: string, prefix: string): Promise<string> {
  const apiVersion = 'credentialprovider.kubelet.k8s.io/v1'
  const response = {
    apiVersion,
    kind: 'CredentialProviderResponse',
    cacheKeyType: 'Image',
    auth: { [prefix.replace(/\/.*/, '')]: pullSecret },
  }
  const provider = { name: 'provider', apiVersion, matchImages: [prefix], defaultCacheDuration: '1m' }
  const config = {
    apiVersion: 'kubelet.config.k8s.io/v1',
    kind: 'CredentialProviderConfig',
    providers: [provider],
  }
  const flags = `--image-credential-provider-config=${dir}/config.json --image-credential-provider-bin-dir=${dir}`
  const files = {
    'config.json': JSON.stringify(config),
    'response.json': JSON.stringify(response),
    provider: `#!/bin/sh\ncat >/dev/null\ncat ${dir}/response.json\n`,
    kubelet: `#!/bin/sh\nexec ${kubelet} ${flags} "$@"\n`,
  }
  for (const [name, text] of Object.entries(files)) await writeFile(join(dir, name), text, { mode: 0o700 })
  return join(dir, 'kubelet')
}
