import { maxNodeNameLength } from '../../base/core/config.ts'

type BodySchema = Readonly<Record<string, unknown>>

/** Every string has a length limit, because unauthenticated clients can send requests. */
const text = (maxLength: number, description: string): BodySchema => ({
  type: 'string',
  minLength: 1,
  maxLength,
  description,
})
const list = (items: BodySchema, maxItems: number, description: string): BodySchema => ({
  type: 'array',
  items,
  maxItems,
  description,
})
const object = (
  properties: Readonly<Record<string, BodySchema>>,
  optional: readonly string[] = [],
): BodySchema => ({
  type: 'object',
  additionalProperties: false,
  properties,
  required: Object.keys(properties).filter((key) => !optional.includes(key)),
})

const name = {
  ...text(maxNodeNameLength, 'Name of the node'),
  pattern: '^[A-Za-z0-9](?:[A-Za-z0-9._-]*[A-Za-z0-9])?$',
}
const token = text(256, 'Join token as <id>.<key>')
const password = { ...text(128, 'Node-generated secret that proves ownership of the name'), minLength: 32 }
const pem = text(16_384, 'PEM')
const urls = list(text(256, 'https://address:port'), 8, 'URLs of the server')
const keyProof = {
  publicKey: text(64, 'Ed25519 identity, base64'),
  signature: text(128, 'Identity key signature over the name and both signing requests, base64'),
  servingRequest: text(10_000, 'PKCS#10 signing request for the serving key, PEM'),
  clientRequest: text(10_000, 'PKCS#10 signing request for the client key, PEM'),
}
const reach = {
  addresses: list(text(64, 'IP address'), 16, 'Addresses of the node'),
  p2p: list(text(64, 'address:port'), 4, 'Peer-to-peer endpoints of the node'),
}
const view = object({
  embeddedRegistry: { type: 'boolean', description: 'Whether mirroring is enabled cluster-wide' },
  serverCaPem: text(262_144, 'Server CA bundle, PEM'),
  clientCaPem: text(262_144, 'Client CA bundle, PEM'),
  keyring: list(text(1024, 'Pre-shared key, hex'), 16, 'Accepted keys; the first is used for sending'),
  servers: list(object({ name, urls }), 64, 'All servers'),
  revocations: list(
    object({
      name,
      peerId: text(100, 'PeerId'),
      revokedMs: { type: 'integer' },
      signature: text(1024, 'Signature by the server CA, base64'),
    }),
    10_000,
    'Permanently revoked identities',
  ),
  signers: object({
    server: text(64, 'Key hash of the active server CA'),
    client: text(64, 'Key hash of the active client CA'),
  }),
})
const change = {
  revision: text(64, 'Revision of the view'),
  view,
  revoked: list(name, 10_000, 'Node names that are still revoked'),
  peers: list(text(64, 'address:port'), 32, 'Sample of peers for bootstrapping'),
}
const acknowledgement = object({ revision: text(64, 'Revision'), heardMs: { type: 'integer' } })

/** Request and response schemas, used as OpenAPI components and for request validation. */
export const supervisorSchemas = {
  JoinRequest: object({ name, token, password, ...keyProof, ...reach }),
  RenewRequest: object({ ...keyProof, ...reach }),
  JoinAnswer: object({ servingCertificate: pem, clientCertificate: pem, ...change }),
  WatchAnswer: object(change, ['view', 'revoked']),
  ServerJoinRequest: object({ name, token, password, urls }),
  SealedAnswer: object({
    salt: text(64, 'base64'),
    nonce: text(64, 'base64'),
    sealed: text(64 * 2 ** 20, 'AES-256-GCM, base64'),
  }),
  StateAnswer: object(
    {
      tag: text(128, 'Cursor to send with the next request'),
      state: { type: 'object', description: 'The cluster state; omitted if unchanged' },
      acknowledged: { type: 'object', additionalProperties: acknowledgement },
    },
    ['state'],
  ),
  Ready: object({
    ready: { type: 'boolean' },
    reasons: list(text(1000, 'Reason'), 16, 'Reasons why the server is not ready'),
  }),
  Healthy: object({ healthy: { type: 'boolean' } }),
  Failure: object({
    error: object(
      {
        code: text(64, 'Error code, listed in docs/reference/errors.md'),
        message: text(2000, 'Single-line error message'),
        reason: text(64, 'Reason code of a rejection'),
      },
      ['reason'],
    ),
  }),
} as const satisfies Readonly<Record<string, BodySchema>>

/** Query parameters, all optional. */
export const querySchemas = {
  watch: {
    type: 'object',
    additionalProperties: false,
    properties: {
      seen: text(64, 'Last revision received; the request blocks until it changes'),
      applied: text(64, 'Revision that the node has applied'),
    },
  },
  state: {
    type: 'object',
    additionalProperties: false,
    properties: { tag: text(128, 'Cursor from the last response; the request blocks until a change') },
  },
} as const
