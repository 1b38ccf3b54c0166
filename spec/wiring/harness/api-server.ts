import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import type { Taint } from '../../../lib/adapters/kubernetes/node-api.ts'
import { makeTestCredentials } from '../../support/test-trust.ts'
import { accountDir } from './host-paths.ts'

export interface ApiPod {
  readonly metadata: { readonly namespace: string; readonly name: string }
  readonly spec: { readonly nodeName: string }
  readonly status?: { readonly phase?: string }
}

export type ApiServer = Awaited<ReturnType<typeof startApiServer>>

const token = 'service-account-token'

/** A scripted Kubernetes API server, with one Node for any name. This process and its children become its clients. */
export async function startApiServer() {
  const api = {
    pods: new Set<ApiPod>(),
    /** The creation time of each namespace that is not as old as the cluster. */
    namespaces: new Map<string, Date>(),
    /** How often it has listed pods. */
    podLists: 0,
    node: {
      metadata: { resourceVersion: '1', labels: {} as Record<string, string> },
      spec: { taints: [] as readonly Taint[] },
      status: { addresses: [] as { type: string; address: string }[] },
    },
    /** The pods of every Service. */
    endpoints: [] as { nodeName: string; addresses: string[] }[],
    secrets: [] as unknown[],
    /** As before kube-proxy runs, no request is answered until this resolves. */
    reachable: Promise.resolve(),
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }

  /** The nodes of one process share `NODE_NAME`, so an empty one selects the pods of all nodes. */
  function listPods({ pathname, searchParams }: URL): ApiPod[] {
    api.podLists++
    const wanted = new URLSearchParams(searchParams.get('fieldSelector')?.replaceAll(',', '&'))
    const namespace = /namespaces\/([^/]+)/.exec(pathname)?.[1]
    const accepts = (value: string | null | undefined, actual: string) => !value || value === actual
    return [...api.pods].filter(
      ({ metadata, spec, status: { phase = 'Pending' } = {} }) =>
        accepts(wanted.get('status.phase'), phase) &&
        !wanted.getAll('status.phase!').includes(phase) &&
        accepts(namespace, metadata.namespace) &&
        accepts(wanted.get('metadata.name'), metadata.name) &&
        accepts(wanted.get('spec.nodeName'), spec.nodeName),
    )
  }

  function read(url: URL): object | undefined {
    if (url.pathname.endsWith('/pods')) return { items: listPods(url) }
    const namespace = /^\/api\/v1\/namespaces\/([^/]+)$/.exec(url.pathname)?.[1]
    if (namespace) return { metadata: { creationTimestamp: api.namespaces.get(namespace) ?? new Date(0) } }
    if (url.pathname.endsWith('/endpointslices')) return { items: [{ endpoints: api.endpoints }] }
    if (url.pathname.endsWith('/nodes')) return { items: [api.node] }
    return url.pathname.includes('/nodes/') ? api.node : undefined
  }

  const { serving, serverCaPem } = await makeTestCredentials()
  const server = createServer({ cert: serving.certPem, key: serving.keyPem }, async (request, response) => {
    await api.reachable
    if (request.headers.authorization !== `Bearer ${token}`) return void response.writeHead(401).end()
    if (request.method === 'POST')
      return void response.writeHead(api.secrets.push(await json(request)) === 1 ? 201 : 409).end()
    if (request.method === 'PATCH') api.node.spec = Object(await json(request)).spec
    const found = read(new URL(request.url ?? '', 'https://127.0.0.1'))
    response.writeHead(found === undefined ? 404 : 200).end(JSON.stringify(found))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  await writeFile(join(accountDir, 'token'), token)
  await writeFile(join(accountDir, 'ca.crt'), serverCaPem)
  process.env.KUBERNETES_SERVICE_HOST = '127.0.0.1'
  process.env.KUBERNETES_SERVICE_PORT = String((server.address() as AddressInfo).port)
  process.env.NODE_NAME = ''
  return api
}
