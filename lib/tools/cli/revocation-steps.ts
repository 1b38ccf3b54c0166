import type { RevokedNode } from '../../cluster/supervisor/rotation-admin.ts'
import { listSome } from './output.ts'

/** The secrets that the revoke command itself deletes or rotates. */
export interface InvalidatedSecrets {
  readonly tokens: boolean
  readonly ca: boolean
  readonly psk: boolean
}

/**
 * Lists the completed, running and remaining steps of a revocation, in the order required. The secrets on a
 * revoked node stay valid until they are deleted or rotated.
 */
export function revocationSteps(node: RevokedNode, invalidated: InvalidatedSecrets): readonly string[] {
  const { name, role, tokens } = node
  const isServer = role === 'server'
  const ids = listSome((tokens ?? []).map(({ id }) => id))
  const rotated = [
    ...(invalidated.ca ? ['both CAs'] : []),
    ...(invalidated.psk ? ['the pre-shared key'] : []),
  ]
  return [
    `done: revoked all certificates and identities of ${name}; its name is blocked until you run "starling node forget ${name}"`,
    ...(invalidated.tokens && ids !== '' ? [`done: deleted the tokens that the node may know: ${ids}`] : []),
    ...(rotated.length === 0 ? [] : [`now: rotating ${rotated.join(', then ')}`]),
    ...(invalidated.tokens && tokens !== null ? [] : tokenSteps(node, ids)),
    ...(isServer && !invalidated.ca
      ? ['to do: rotate both CAs, because the server has their keys: starling trust rotate-ca']
      : []),
    ...pskSteps(isServer && !invalidated.ca, invalidated.psk),
    ...(ids === '' ? [] : [newTokenStep(isServer)]),
  ]
}

function tokenSteps({ role, tokens }: RevokedNode, ids: string): readonly string[] {
  if (tokens === null) {
    return [
      "to do: delete the node's join token if it is still valid, or the node can rejoin under another name: starling token list, starling token delete ID",
    ]
  }
  if (tokens.length === 0) return []
  const why =
    role === 'server'
      ? 'the server may know every token, and a server token grants access to all keys, even after rotation'
      : 'the node has a token that lets it rejoin under another name'
  return [`to do immediately: ${why}: starling token delete ${tokens.length === 1 ? ids : `ID, for ${ids}`}`]
}

function pskSteps(hasCa: boolean, isRotated: boolean): readonly string[] {
  if (hasCa) {
    return [
      'to do after the CA rotation: rotate the pre-shared key, which the server can read until then: starling trust rotate-psk',
    ]
  }
  return isRotated
    ? []
    : ['to do: rotate the pre-shared key, because the node has it: starling trust rotate-psk']
}

function newTokenStep(isServer: boolean): string {
  const [when, more] = isServer
    ? [' after the CA rotation', ' or were offline during the rotation']
    : ['', '']
  return `to do${when}: create a token for nodes that have not joined yet${more}: starling token create`
}
