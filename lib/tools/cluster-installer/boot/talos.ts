import { criPlugins } from '../../../adapters/containerd-config/cri-settings.ts'
import { bootUrl } from '../../../base/core/boot-entry.ts'
import type { BootKey } from '../../../cluster/trust/boot-keys.ts'
import { toYaml } from '../yaml-text.ts'

/** The first versions with the documents for registries, and with the one for CRI (siderolabs/talos, pkg/machinery/config/types/cri). */
export const talosVersions = { registries: '1.12.0', customization: '1.14.0' } as const

export const talosLayerSetting = `[plugins."${criPlugins.images}"]\n  discard_unpacked_layers = false\n`

/**
 * A patch for the machine configuration. Its documents have unique names, so that they replace none of the operator's, except for the
 * mirror `*`.
 * @param keepsLayers adds the document that makes containerd keep its layers. Earlier versions of Talos lack that document: they have
 * one file for all changes to CRI, and fail to boot if two patches create it.
 */
export function talosPatch(address: string, key: BootKey, keepsLayers: boolean): string {
  const documents = [
    {
      kind: 'RegistryMirrorConfig',
      name: '*',
      endpoints: [{ url: bootUrl(address), overridePath: true }],
    },
    {
      kind: 'RegistryTLSConfig',
      name: address,
      ca: key.caPem,
      clientIdentity: { cert: key.certPem, key: key.keyPem },
    },
    ...(keepsLayers
      ? [{ kind: 'CRICustomizationConfig', name: 'starling-boot', content: talosLayerSetting }]
      : []),
  ]
  const header = "# Starling's boot entry, from kubectl starling boot-config. It contains a secret key.\n"
  return header + documents.map((document) => toYaml({ apiVersion: 'v1alpha1', ...document })).join('---\n')
}
