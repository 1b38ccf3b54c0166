import type { KubeObject } from './objects.ts'

/** The `resourceAttributes` of a SelfSubjectAccessReview. */
export interface KubePermission {
  readonly verb: string
  readonly group: string
  readonly resource: string
  readonly subresource?: string | undefined
  readonly namespace?: string | undefined
}

/** The installer's own requests, and Helm's for its records. */
const ownRequests: readonly (readonly [group: string, resource: string, verbs: string])[] = [
  ['', 'secrets', 'list create update delete'],
  ['', 'configmaps', 'get list create delete'],
  ['', 'events', 'list'],
  ['', 'pods', 'get list delete'],
  ['', 'pods/log', 'get'],
  ['', 'pods/exec', 'create'],
  ['apps', 'daemonsets', 'list create patch delete'],
  ['apps', 'controllerrevisions', 'list'],
]

/** The permissions for reading the cluster's facts, and for running the installer's own pods. */
export function installerPermissions(namespace: string): KubePermission[] {
  const own = ownRequests.flatMap(([group, path, verbs]) => {
    const [resource = '', subresource] = path.split('/')
    return verbs.split(' ').map((verb) => ({ verb, group, resource, subresource, namespace }))
  })
  return [{ verb: 'list', group: '', resource: 'nodes' }, ...own]
}

/** The permissions for installing the rendered `objects`, each once. */
export function chartPermissions(
  objects: readonly KubeObject[],
  createsNamespace: boolean,
): KubePermission[] {
  const ofChart = objects.flatMap(({ apiVersion, kind, metadata }) => {
    const resource = `${kind.toLowerCase().replace(/y$/, 'ie')}s`
    const group = apiVersion.split('/').at(-2) ?? ''
    return ['get', 'create', 'patch'].map((verb) => ({
      verb,
      group,
      resource,
      namespace: metadata.namespace,
    }))
  })
  const ofCluster = createsNamespace ? [{ verb: 'create', group: '', resource: 'namespaces' }] : []
  const all = [...ofCluster, ...ofChart]
  return [...new Map(all.map((permission) => [JSON.stringify(permission), permission])).values()]
}
