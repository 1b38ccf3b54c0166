import { describeError, StarlingError } from '../../base/core/errors.ts'
import { createApiClient, responseError, serviceAccountDir } from './api-client.ts'

/**
 * Creates a Secret with the pod's service account. An existing Secret is neither read nor changed.
 * @param manifest the Secret as JSON
 * @throws StarlingError USAGE outside a pod, or if the request fails
 */
export async function createSecret(
  manifest: string,
  namespace: string,
  env: NodeJS.ProcessEnv,
  accountDir = serviceAccountDir,
): Promise<'created' | 'exists'> {
  const { KUBERNETES_SERVICE_HOST: host = '', KUBERNETES_SERVICE_PORT: port } = env
  const hint = 'print the Secret without --create, and pass it to kubectl create -f -'
  if (host === '')
    throw new StarlingError('USAGE', '--create works only in a pod, but KUBERNETES_SERVICE_HOST is not set', {
      hint,
    })
  const path = `/api/v1/namespaces/${encodeURIComponent(namespace)}/secrets`
  try {
    const response = await createApiClient(host, port, accountDir)(
      'POST',
      path,
      new AbortController().signal,
      manifest,
    )
    if (response.status === 201) return 'created'
    if (response.status === 409) return 'exists'
    throw responseError(response)
  } catch (cause) {
    throw new StarlingError('USAGE', `cannot create the Secret: ${describeError(cause)}`, { hint, cause })
  }
}
