// Reads single objects through one `kubectl proxy`. Unlike `kubectl get`, it can request a Secret without its data, and needs no process
// for each request.

import { mkdtempDisposable } from 'node:fs/promises'
import { Agent } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readAtMost } from '../../../../base/core/bounded.ts'
import { ignoreErrors } from '../../../../base/core/errors.ts'
import { fieldsOf } from '../../../../base/core/is-object.ts'
import { httpRequest } from '../../../../base/system/http-request.ts'
import type { ClusterTools } from '../../../cluster-installer/tools.ts'
import { queryTimeoutMs } from '../session.ts'
import type { KubeletPolicy } from './plan/kubelet.ts'

const maxBodyBytes = 2 ** 20
const requestTimeoutMs = 10_000
const pullSecretTypes: readonly unknown[] = ['kubernetes.io/dockerconfigjson', 'kubernetes.io/dockercfg']

/** The API server fails the request if it cannot return this form, because the header names no other. */
const formOf = (kind: string) => `application/json;as=${kind};g=meta.k8s.io;v=v1`

/** Each result is undefined if the operator may not read it, or if its request fails. */
export interface ApiReader extends AsyncDisposable {
  /** The kubelet ignores a Secret of another type. */
  hasPullSecret(namespace: string, name: string): Promise<boolean | undefined>
  secretUid(namespace: string, name: string): Promise<string | undefined>
  kubeletPolicy(node: string): Promise<KubeletPolicy | undefined>
}

/** Starts the proxy with the first request. Only this user can reach its socket. */
export function openApiReader(tools: ClusterTools): ApiReader {
  const owned = new AsyncDisposableStack()
  const agent = owned.adopt(new Agent({ keepAlive: true }), (one) => one.destroy())
  let starting: Promise<string> | undefined

  async function start(): Promise<string> {
    const socketPath = join(owned.use(await mkdtempDisposable(join(tmpdir(), 'starling-'))).path, 'api')
    const args = ['proxy', `--unix-socket=${socketPath}`, '--reject-methods=^(POST|PUT|PATCH|DELETE)$']
    const proxy = owned.use(await tools.startKubectl(args, { stdin: 'pipe', stdout: 'pipe', stderr: 'pipe' }))
    // It prints one line when it listens.
    await proxy.output(queryTimeoutMs)[Symbol.asyncIterator]().next()
    return socketPath
  }

  async function get(path: string, accept = 'application/json') {
    try {
      starting ??= start()
      const target = { socketPath: await starting, path: `/api/v1/${path}` }
      const response = await httpRequest(target, {
        agent,
        headers: { accept },
        signal: AbortSignal.timeout(requestTimeoutMs),
      })
      const text = (await readAtMost(response, maxBodyBytes))?.toString() ?? ''
      return { status: response.statusCode, body: fieldsOf(ignoreErrors(() => JSON.parse(text))) }
    } catch {
      tools.throwIfInterrupted()
      return { status: undefined, body: {} }
    }
  }

  const secretPath = (namespace: string, name: string) =>
    `namespaces/${encodeURIComponent(namespace)}/secrets/${encodeURIComponent(name)}`

  return {
    async hasPullSecret(namespace, name) {
      const { status, body } = await get(`${secretPath(namespace, name)}?includeObject=None`, formOf('Table'))
      if (status === 404 && body.reason === 'NotFound') return false
      const cells: unknown = Array.isArray(body.rows) ? fieldsOf(body.rows[0]).cells : undefined
      return Array.isArray(cells) ? pullSecretTypes.includes(cells[1]) : undefined
    },
    async secretUid(namespace, name) {
      const { uid } = fieldsOf(
        (await get(secretPath(namespace, name), formOf('PartialObjectMetadata'))).body.metadata,
      )
      return typeof uid === 'string' ? uid : undefined
    },
    async kubeletPolicy(node) {
      const { kubeletconfig } = (await get(`nodes/${encodeURIComponent(node)}/proxy/configz`)).body
      if (kubeletconfig === undefined) return undefined
      // The policy has a default only while its feature gate is on.
      const {
        imagePullCredentialsVerificationPolicy: name,
        preloadedImagesVerificationAllowlist: allowlist,
      } = fieldsOf(kubeletconfig)
      return {
        name: String(name || 'NeverVerify'),
        allowlist: Array.isArray(allowlist) ? allowlist.map(String) : [],
      }
    },
    async [Symbol.asyncDispose]() {
      await starting?.catch(() => {})
      await owned.disposeAsync()
    },
  }
}
