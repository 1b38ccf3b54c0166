import { ignoreErrors } from '../../base/core/errors.ts'
import { readCertificateExtensions } from './certificate-extensions.ts'

/**
 * URI that marks a server's certificate. All nodes share one CA, so without this marker any node could impersonate a
 * server. Clients check it instead of the host name, so a server can be reached at any address.
 */
export const serverRoleUri = 'starling-role:server'

/** Whether a DER certificate has the server role. Returns false if it is malformed. */
export function isServerCertificate(der: Uint8Array): boolean {
  return ignoreErrors(() => readCertificateExtensions(der).uris.includes(serverRoleUri)) === true
}
