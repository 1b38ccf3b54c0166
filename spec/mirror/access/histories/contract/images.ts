import { buildImage, type PlatformImage } from '../../../../support/oci-image.ts'
import type { Outcome } from './facts.ts'
import { type Build, buildCount, repositories } from './steps.ts'

/** The names and the content that a history's steps stand for. Each seed has its own. */
export class HistoryImages {
  readonly #registry: string
  readonly #suffix: number
  readonly #contents = new Map<string, readonly PlatformImage[]>()

  private constructor(registry: string, seed: number) {
    this.#registry = registry
    this.#suffix = seed
  }

  static async build(registry: string, seed: number): Promise<HistoryImages> {
    const images = new HistoryImages(registry, seed)
    for (const repository of repositories) {
      const build = (_: unknown, index: number) =>
        buildImage({ seed: `${seed} ${repository} ${index}`, layers: [{ sizeBytes: 500 }] })
      images.#contents.set(repository, await Promise.all(Array.from({ length: buildCount }, build)))
    }
    return images
  }

  pathOf({ repository }: Pick<Build, 'repository'>): string {
    return `${repository}-${this.#suffix}`
  }

  /** @param digest of its manifest or its configuration */
  buildOf({ repository }: Pick<Build, 'repository'>, digest: string): Outcome {
    const images = this.#contents.get(repository) ?? []
    const index = images.findIndex(({ root, config }) => digest === root.digest || digest === config.digest)
    return index < 0 ? undefined : index
  }

  imageOf({ repository, build }: Build): PlatformImage {
    return this.#contents.get(repository)?.[build] as PlatformImage
  }

  nameOf(name: Pick<Build, 'repository'> & ({ readonly tag: string } | Build)): string {
    const reference = 'tag' in name ? `:${name.tag}` : `@${this.imageOf(name).root.digest}`
    return `${this.#registry}/${this.pathOf(name)}${reference}`
  }
}
