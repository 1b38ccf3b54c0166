import type { KubeObject } from './objects.ts'

export interface BindingObject extends KubeObject {
  readonly subjects?: readonly { readonly namespace?: string }[]
}

/**
 * Selects the objects that no running installation uses. The cluster-scoped objects of one installation share their name, and only
 * the subject of the binding tells its namespace, because Kustomize can change that.
 * @param objects the objects from directories, in this namespace or cluster-scoped
 * @param runningIn the namespaces with a DaemonSet of Starling; undefined if they are unknown
 */
export function leftovers(
  objects: readonly BindingObject[],
  namespace: string,
  runningIn: readonly string[] | undefined,
): BindingObject[] {
  const isUsed = (other = '') => other !== namespace && (runningIn?.includes(other) ?? true)
  const used = objects
    .filter(
      ({ kind, subjects }) => kind === 'ClusterRoleBinding' && subjects?.some((one) => isUsed(one.namespace)),
    )
    .map(({ metadata }) => metadata.name)
  return objects.filter(({ metadata }) => metadata.namespace !== undefined || !used.includes(metadata.name))
}
