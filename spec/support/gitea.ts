import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync } from 'node:fs'
import { copyFile, readFile, writeFile } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { request } from 'node:https'
import { join } from 'node:path'
import { buffer, text } from 'node:stream/consumers'
import { isManifestMediaType } from '../../lib/base/core/media-types.ts'
import type { PullSecret } from './cri/client.ts'
import { eventually } from './eventually.ts'
import type { TestImage } from './oci-image.ts'
import { endOwned, runOrFail, startOwned } from './processes.ts'
import { tempFolder } from './temp-folder.ts'

export interface GiteaOptions {
  readonly program: string
  /** A reserved loopback address. */
  readonly address: string
  /** The `host:port` under which clients know the registry. Its token realm has that name. */
  readonly name: string
  /** The directory of `ca.crt`, `tls.crt` and `tls.key`. */
  readonly tlsDir: string
}

const port = 3443
/** Gitea does not run as root. */
const account = 'nobody'
const password = 'only-for-this-test'
const administrator = 'operator'

/** Apart from the listener and the database, these settings only turn off the features that contact other hosts. */
const settings = ({ address, name }: GiteaOptions, dir: string) => `RUN_USER = ${account}
[server]
PROTOCOL = https
HTTP_ADDR = ${address}
HTTP_PORT = ${port}
ROOT_URL = https://${name}/
CERT_FILE = ${dir}/tls.crt
KEY_FILE = ${dir}/tls.key
OFFLINE_MODE = true
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
DISABLE_WEBHOOKS = true
[cron.update_checker]
ENABLED = false
[picture]
DISABLE_GRAVATAR = true
ENABLE_FEDERATED_AVATAR = false
[openid]
ENABLE_OPENID_SIGNIN = false
[repository]
DISABLE_MIGRATIONS = true
[mirror]
ENABLED = false
[actions]
ENABLED = false
`

/** Starts a real Gitea with TLS. It needs root and Git. */
export async function startGitea(undo: AsyncDisposableStack, options: GiteaOptions) {
  const { address, tlsDir } = options
  const dir = undo.use(await tempFolder('gitea')).path
  // The account cannot read the user's cache.
  await copyFile(options.program, join(dir, 'gitea'))
  for (const file of ['tls.crt', 'tls.key']) await copyFile(join(tlsDir, file), join(dir, file))
  await writeFile(join(dir, 'app.ini'), settings(options, dir))
  await runOrFail('chown', ['--recursive', account, dir])
  const ca = await readFile(join(tlsDir, 'ca.crt'))
  const place = { cwd: dir, env: { PATH: process.env.PATH, HOME: dir, USER: account } }
  const command = (...words: string[]) => [
    ...[`--reuid=${account}`, '--regid=nogroup', '--clear-groups', join(dir, 'gitea')],
    ...['--work-path', dir, '--config', join(dir, 'app.ini'), ...words],
  ]

  /** @throws Error unless the status is a success */
  async function send(method: string, path: string, body?: Buffer | string, type = 'application/json') {
    const [auth, headers] = [`${administrator}:${password}`, { 'content-type': type }]
    const sent = request({ host: address, port, ca, method, path, auth, headers, agent: false }).end(body)
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    const [status = 0, result] = [response.statusCode, await text(response)]
    if (status >= 300) throw new Error(`${method} ${path}: ${status} ${result}`)
    return result
  }
  const api = (method: string, path: string, body?: object) =>
    send(method, `/api/v1${path}`, body && JSON.stringify(body))

  let server: ChildProcess
  async function start(): Promise<void> {
    const log = openSync(join(dir, 'log.txt'), 'a')
    server = startOwned('setpriv', command('web'), { ...place, stdio: ['ignore', log, log] })
    closeSync(log)
    await eventually(() => api('GET', '/version'), { timeoutMs: 60_000, what: 'Gitea responds' })
  }
  const stop = () => endOwned(server)

  await runOrFail('setpriv', command('migrate'), place)
  const login = ['--username', administrator, '--password', password, '--email', 'operator@gitea.test']
  await runOrFail('setpriv', command('admin', 'user', 'create', '--admin', ...login), place)
  undo.defer(stop)
  await start()
  let tokens = 0

  return {
    host: `${address}:${port}`,
    start,
    stop,
    /** An organization's visibility applies to all of its images. With `limited`, any user who has logged in may pull them. */
    addOrganization: (username: string, visibility: string) => api('POST', '/orgs', { username, visibility }),
    setVisibility: (name: string, visibility: string) => api('PATCH', `/orgs/${name}`, { visibility }),
    /** Adds a user who belongs to no organization. */
    addUser: (username: string) =>
      api('POST', '/admin/users', {
        username,
        password,
        email: `${username}@gitea.test`,
        must_change_password: false,
      }),
    /** Issues an access token that can pull, by default for the owner of every organization. */
    async issueToken(username = administrator) {
      const [name, path] = [`pull-${++tokens}`, `/users/${username}/tokens`]
      const { sha1 } = JSON.parse(await api('POST', path, { name, scopes: ['read:package'] }))
      const secret: PullSecret = { username, password: sha1 }
      return { secret, revoke: () => api('DELETE', `${path}/${name}`) }
    },
    /** Pushes an image of one platform. */
    async push(repository: string, tag: string, image: TestImage): Promise<void> {
      for (const [digest, { descriptor, bytes }] of image.blobs) {
        const [method, path] = isManifestMediaType(descriptor.mediaType)
          ? ['PUT', `manifests/${tag}`]
          : ['POST', `blobs/uploads/?digest=${digest}`]
        await send(method, `/v2/${repository}/${path}`, await buffer(bytes()), descriptor.mediaType)
      }
    },
    deleteTag: (repository: string, tag: string) => send('DELETE', `/v2/${repository}/manifests/${tag}`),
  }
}

export type Gitea = Awaited<ReturnType<typeof startGitea>>
