import { choice, flag, list, nullable, number, object, optional, text } from './shape.ts'

/** `waiting`: containerd has not requested the layer yet. `local`: the node already had it. */
export const layerSources = ['waiting', 'local', 'peers', 'registry'] as const

export const imagePull = object(
  {
    node: text,
    /** The full reference. It has a digest or only a repository if the tag is unknown. */
    image: text,
    /** The bytes that the node has, including layers that it already had. */
    bytes: number,
    /** Null if the manifest is unknown. */
    sizeBytes: nullable(number),
    /** The pull gets no response or no data from its registry. */
    isWaiting: optional(flag),
    /** Up to 128 layers, in the order of the manifest. */
    layers: list(
      object({
        digest: text,
        bytes: number,
        sizeBytes: nullable(number),
        source: choice(...layerSources),
        /** The peers that served data. */
        from: list(text),
      }),
    ),
  },
  'ImagePull',
)

export const pulls = object(
  {
    /** One entry for each image and node, for this node and up to 32 peers. */
    pulls: list(imagePull),
    /** The number of further pulls that nodes reported. */
    omitted: number,
  },
  'Pulls',
)
