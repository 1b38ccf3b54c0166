import { bootSecretName } from '../../../base/core/boot-entry.ts'
import { succeeds } from '../../../base/core/errors.ts'
import type { BootData } from '../../../cluster/trust/boot-keys.ts'
import { nameLabel, type SecretObject } from '../plan/objects.ts'
import type { ClusterTools } from '../tools.ts'

const recode = (data: BootData, from: BufferEncoding, to: BufferEncoding): BootData =>
  Object.fromEntries(Object.entries(data).map(([name, text]) => [name, Buffer.from(text, from).toString(to)]))

/**
 * Changes the boot entry's Secret, unless `change` returns the same data. Kubernetes rejects the write if another run has changed the Secret
 * meanwhile, so that no revoked key returns.
 * @throws StarlingError INSTALL_FAILED
 */
export async function changeBootSecret<T extends { readonly data: BootData }>(
  tools: ClusterTools,
  change: (data: BootData) => T | Promise<T>,
): Promise<T> {
  const secret = await tools.find<SecretObject>('secret', bootSecretName)
  const before = recode(secret?.data ?? {}, 'base64', 'utf8')
  const result = await change(before)
  if (result.data === before) return result
  const data = recode(result.data, 'utf8', 'base64')
  const metadata = { name: bootSecretName, labels: { [nameLabel]: bootSecretName } }
  if (secret === undefined) await tools.create([{ apiVersion: 'v1', kind: 'Secret', metadata, data }])
  else
    await tools.kubectl(['replace', '--filename=-', '--validate=false'], {
      input: JSON.stringify({ ...secret, data }),
    })
  return result
}

/**
 * Changes the pods, which makes their kubelets deliver the Secret without the usual delay of up to two minutes.
 * @returns false if the account may not do that
 */
export function deliverBootSecret(tools: ClusterTools): Promise<boolean> {
  const annotation = `starling/boot-config=${new Date().toISOString()}`
  const selector = `--selector=${nameLabel}=starling`
  return succeeds(tools.kubectl(['annotate', 'pods', selector, '--overwrite', annotation]))
}
