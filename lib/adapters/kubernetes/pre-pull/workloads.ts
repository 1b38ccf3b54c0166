import { fieldsOf, isObject } from '../../../base/core/is-object.ts'

/** Finds the pod specifications in parsed Kubernetes objects. The objects come from users and have not been validated. */

export type Fields = Readonly<Record<string, unknown>>

export interface Workload {
  readonly name: string
  readonly namespace?: string | undefined
  /** A PodSpec. */
  readonly pod: Fields
}

export interface WorkloadImage {
  readonly image: string
  readonly pullPolicy: string | undefined
  /** An image volume may be an artifact that cannot run as a container. */
  readonly isVolume: boolean
}

/** Returns the mappings in a list, and an empty list for any other value. */
export const itemsOf = (value: unknown): Fields[] => (Array.isArray(value) ? value.filter(isObject) : [])

const textOf = (value: unknown) => (typeof value === 'string' && value !== '' ? value : undefined)

/** Returns one workload per pod specification, including those that custom resources embed. */
export function findWorkloads(object: Fields): Workload[] {
  const metadata = fieldsOf(object.metadata)
  const name = textOf(metadata.name) ?? textOf(metadata.generateName) ?? ''
  return findPodSpecs(object.spec ?? object.template).map((pod) => ({
    name,
    namespace: textOf(metadata.namespace),
    pod,
  }))
}

function findPodSpecs(value: unknown): Fields[] {
  if (isObject(value) && Array.isArray(value.containers)) return [value]
  return typeof value === 'object' && value !== null ? Object.values(value).flatMap(findPodSpecs) : []
}

export function containersOf(pod: Fields): Fields[] {
  return [...itemsOf(pod.initContainers), ...itemsOf(pod.containers)]
}

/** Lists each image of a pod once. If its uses have different pull policies, `Always` wins. */
export function imagesOf(pod: Fields): WorkloadImage[] {
  const found = new Map<string, WorkloadImage>()
  const add = (reference: unknown, policy: unknown, isVolume: boolean) => {
    const image = textOf(reference)?.trim()
    if (image === undefined || (found.has(image) && policy !== 'Always')) return
    found.set(image, { image, pullPolicy: textOf(policy), isVolume })
  }
  for (const { image, imagePullPolicy } of containersOf(pod)) add(image, imagePullPolicy, false)
  for (const { image } of itemsOf(pod.volumes))
    add(fieldsOf(image).reference, fieldsOf(image).pullPolicy, true)
  return [...found.values()]
}
