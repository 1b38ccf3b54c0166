// Applies the `images` of kustomizations to the inputs that they list. The result is a prediction, so the commands warn about it.

import { dirname, resolve } from 'node:path'
import { isObject } from '../../base/core/is-object.ts'
import { joinTexts } from './image-scanner.ts'
import type { ManifestDocument } from './manifest-files.ts'

type KustomizationFields = ManifestDocument['value']

/** These fields can change or add images. */
const changingField = /^(?:images|imageTags|patches\w*|replacements|transformers|components|helmCharts)$/

/** Ends a cycle of kustomizations. */
const maxSteps = 10_000

export interface Kustomization {
  readonly directory: string
  /** The absolute paths of its files and bases. */
  readonly resources: ReadonlySet<string>
  /** Its rules also apply to objects that it does not list, as in Flux or in a component. */
  readonly hasUnknownScope: boolean
  readonly changesImages: boolean
  /** The entries of `images`. */
  readonly rules: readonly KustomizationFields[]
  /** Its other fields. */
  readonly rest: KustomizationFields
}

/** Returns undefined unless the document is a kustomization. Flux has the same fields in `spec`. */
export function readKustomization({ file, value }: ManifestDocument): Kustomization | undefined {
  const isKustomization = value.kind === 'Kustomization' || /(?:^|\/)kustomization(?:\.ya?ml)?$/i.test(file)
  const fields = isObject(value.spec) ? value.spec : value
  if (!isKustomization) return undefined
  const { images, imageTags, ...rest } = fields
  const directory = resolve(dirname(file))
  const listed = fields === value ? [fields.resources, fields.bases, fields.components].flat() : []
  const resources = new Set(
    listed.flatMap((path) => (typeof path === 'string' ? resolve(directory, path) : [])),
  )
  return {
    directory,
    resources,
    hasUnknownScope: resources.size === 0 || value.kind === 'Component',
    changesImages: Object.keys(fields).some((key) => changingField.test(key)),
    rules: [images, imageTags].flat().filter(isObject),
    rest,
  }
}

/** The names that an image of a file has in the outermost overlays. A rule of unknown scope only adds a name. */
export function deployedNames(image: string, file: string, all: readonly Kustomization[]): Set<string> {
  const steps = [{ name: image, path: resolve(file) }]
  const names = new Set<string>()
  for (const { name, path } of steps) {
    const overlays = steps.length > maxSteps ? [] : all.filter(({ resources }) => resources.has(path))
    if (overlays.length === 0) names.add(name)
    for (const one of overlays) steps.push({ name: kustomized(name, one) ?? name, path: one.directory })
  }
  for (const name of [...names])
    for (const one of all) if (one.hasUnknownScope) names.add(kustomized(name, one) ?? name)
  return names
}

/** Applies the rules in order, and returns undefined if none matches. As in kustomize, a rule matches the name as it is written. */
function kustomized(image: string, { rules }: Kustomization): string | undefined {
  return rules.reduce((result: string | undefined, { name, newName, newTag, digest, tagSuffix }) => {
    const current = result ?? image
    const [tagged = ''] = current.split('@')
    const path = tagged.replace(/:[^/:]*$/, '')
    if (name !== path && name !== tagged && name !== current) return result
    const renamed = typeof newName === 'string' && newName !== '' ? newName : path
    if (newTag || digest) return joinTexts([joinTexts([renamed, newTag], ':'), digest], '@')
    return joinTexts([renamed, (tagSuffix ? tagged : current).slice(path.length), tagSuffix], '')
  }, undefined)
}
