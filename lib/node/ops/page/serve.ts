import { readFile } from 'node:fs/promises'
import type { FastifyInstance, FastifyReply } from 'fastify'
import { StarlingError, systemErrorCode } from '../../../base/core/errors.ts'
import { packageFileUrl } from '../../../base/system/program-files.ts'

const types: Readonly<Record<string, string>> = {
  html: 'text/html; charset=utf-8',
  css: 'text/css; charset=utf-8',
  js: 'text/javascript; charset=utf-8',
  svg: 'image/svg+xml',
}

/** Restricts the dashboard to same-origin resources and forbids framing. */
export const pageHeaders: Readonly<Record<string, string>> = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
  // Browsers must load the new dashboard after an upgrade.
  'cache-control': 'no-cache',
}

/** Serves the dashboard at `/` and its assets under `/page/`. Files are read per request to save memory. */
export function addPage(app: FastifyInstance): void {
  const send = async (reply: FastifyReply, name: string) => {
    const type = /^[a-z][a-z-]*\.(html|css|js|svg)$/.exec(name)?.[1]
    const missing = new StarlingError('NOT_FOUND', `dashboard file not found: ${name.slice(0, 100)}`)
    if (type === undefined) throw missing
    const bytes = await readFile(new URL(`lib/node/ops/page/${name}`, packageFileUrl)).catch(
      (error: unknown) => {
        throw systemErrorCode(error) === 'ENOENT' ? missing : error
      },
    )
    return reply.headers({ ...pageHeaders, 'content-type': types[type] }).send(bytes)
  }
  app.get('/', (_request, reply) => send(reply, 'index.html'))
  app.get('/page/:name', (request, reply) => send(reply, (request.params as { name: string }).name))
}
