// Parts of a scripted registry.

import { type Respond, status } from './checked-hosts.ts'

export const json = 'application/json'

export const sends =
  (code: number, type: string, body = 'Back soon'): Respond =>
  (response) =>
    response.writeHead(code, { 'content-type': type }).end(body)

export const withHeader =
  (header: string, value: string, respond: Respond): Respond =>
  (response, request) =>
    respond(response.setHeader(header, value), request)

export const withApiHeader = (respond: Respond) =>
  withHeader('docker-distribution-api-version', 'registry/2.0', respond)

/** Adds a Bearer challenge that names this host's `/token`. */
export const withRealm =
  (respond: Respond, more = ''): Respond =>
  (response, request) =>
    withHeader(
      'www-authenticate',
      `Bearer realm="http://${request.headers.host}/token"${more}`,
      respond,
    )(response, request)

/** Only a request with a token reaches `registry`. */
export const withTokens =
  (tokenService: Respond, registry: Respond): Respond =>
  (response, request) => {
    if (request.url?.startsWith('/token')) tokenService(response, request)
    else (request.headers.authorization ? registry : withRealm(status(401)))(response, request)
  }

export const token = sends(200, json, '{"token":"t"}')
