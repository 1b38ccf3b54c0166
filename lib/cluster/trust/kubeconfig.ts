import { stringify } from 'yaml'
import type { CredentialSet } from '../../base/core/credentials.ts'

/**
 * Renders a kubeconfig for reading a server's metrics with `kubectl get --raw`. It contains this node's private client
 * key.
 * @param server the server's URL, such as `https://host:9345`
 */
export function renderKubeconfig(server: string, { serverCaPem, client, nodeName }: CredentialSet): string {
  const base64 = (text: string) => Buffer.from(text).toString('base64')
  return stringify(
    {
      apiVersion: 'v1',
      kind: 'Config',
      clusters: [
        { name: 'starling', cluster: { server, 'certificate-authority-data': base64(serverCaPem) } },
      ],
      users: [
        {
          name: nodeName,
          user: {
            'client-certificate-data': base64(client.certPem),
            'client-key-data': base64(client.keyPem),
          },
        },
      ],
      contexts: [{ name: 'starling', context: { cluster: 'starling', user: nodeName } }],
      'current-context': 'starling',
      preferences: {},
    },
    { lineWidth: 0 },
  )
}
