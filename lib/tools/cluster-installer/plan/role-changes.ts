import type { DaemonSetObject, KubeObject } from './objects.ts'

/** A role or a binding. */
interface AccessObject extends KubeObject {
  readonly roleRef?: { readonly kind: string; readonly name: string }
  readonly subjects?: readonly { readonly name: string }[]
  readonly rules?: readonly {
    readonly verbs: readonly string[]
    readonly resources?: readonly string[]
    readonly resourceNames?: readonly string[]
  }[]
}

/** Describes each permission that Starling's pods gain or lose, such as `added: get namespaces in the cluster`. */
export function roleChanges(before: readonly KubeObject[], after: readonly KubeObject[]): string[] {
  const [old, next] = [grantsOf(before), grantsOf(after)]
  return [
    ...Array.from(next.difference(old), (grant) => `added: ${grant}`),
    ...Array.from(old.difference(next), (grant) => `removed: ${grant}`),
  ]
}

/** Skips the role of the Job that creates the keys. Helm renders it for every plan, but applies it only while the keys are missing. */
function grantsOf(objects: readonly AccessObject[]): Set<string> {
  const agent = objects.find((object): object is DaemonSetObject => object.kind === 'DaemonSet')
  const bound = objects.flatMap(({ roleRef, subjects }) =>
    subjects?.some(({ name }) => name === agent?.spec.template.spec.serviceAccountName)
      ? (roleRef ?? [])
      : [],
  )
  const grants = objects.flatMap(({ kind, metadata, rules }) => {
    if (!bound.some((role) => role.kind === kind && role.name === metadata.name)) return []
    const scope = kind === 'Role' ? 'in the namespace' : 'in the cluster'
    return (rules ?? []).flatMap(({ verbs, resources = [], resourceNames = [] }) =>
      resources.flatMap((resource) =>
        verbs.map((verb) => [verb, resource, ...resourceNames, scope].join(' ')),
      ),
    )
  })
  return new Set(grants)
}
