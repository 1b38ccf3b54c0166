import { complete } from '../../base/core/compose.ts'
import { createImagesFolder } from '../../images/import/images-folder.ts'
import { createClusterImports } from '../../images/import/imports.ts'
import { isOffered } from '../status/node-view.ts'
import type { NodeContext } from './context.ts'
import type { SettingsStage } from './settings.ts'

/** Creates the two sources of imported images: the cluster's imports, and this node's images directory. */
export function createImportSources({ ports, network }: NodeContext, { currentConfig }: SettingsStage) {
  const clusterImports = createClusterImports(
    complete(ports, {
      config: currentConfig,
      dir: process.env.STARLING_IMPORTS_DIR || undefined,
      network,
    }),
  )
  const imagesFolder = createImagesFolder(
    complete(ports, {
      config: currentConfig,
      offered(reference) {
        const current = network()
        return current !== undefined && isOffered(reference, current)
      },
    }),
  )
  return { clusterImports, imagesFolder }
}

export type ImportsStage = ReturnType<typeof createImportSources>
