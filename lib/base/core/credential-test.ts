// The messages by which the mirror finds out whether a pull has credentials. It responds to containerd with a Bearer challenge whose realm
// is the mirror itself. Containerd then requests a token with POST if the pull has credentials, and with GET otherwise. The token
// repeats that method, so the mirror needs nothing from the POST's body, which contains the secret.

const realmPath = '/credential-test/'

/** The content of a token. It grants nothing, because only a client with the node's certificate is ever challenged. */
export interface TestToken {
  /** Identifies the lookup that waits for the result. */
  readonly challenge: string
  readonly hasCredentials: boolean
}

/** The value of `WWW-Authenticate`. @param host the request's `Host` header, so that the realm is the address that containerd has used */
export const challengeHeader = (host: string, challenge: string): string =>
  `Bearer realm="https://${host}${realmPath}${challenge}"`

/** The token for a request to the realm. Undefined for any other request. */
export function tokenFor(method: string, url: string): string | undefined {
  const challenge = url.startsWith(realmPath) && /^[\w-]{1,64}(?=\?|$)/.exec(url.slice(realmPath.length))
  return challenge && (method === 'POST' || method === 'GET') ? `starling.${challenge}.${method}` : undefined
}

/** Undefined unless the `Authorization` header has a result of `tokenFor`. */
export function parseToken(authorization = ''): TestToken | undefined {
  const [, challenge, method] = /^Bearer starling\.([\w-]{1,64})\.(POST|GET)$/.exec(authorization) ?? []
  return challenge === undefined ? undefined : { challenge, hasCredentials: method === 'POST' }
}
