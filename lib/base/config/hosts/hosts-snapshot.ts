import { readdir } from 'node:fs/promises'
import { isShareable } from '../../core/cluster.ts'
import type { NodeConfig } from '../../core/config.ts'
import { readHostsTomlIn, upstreamEntries } from './configured-hosts.ts'
import { isEmbeddedMirror } from './embedded-mirror.ts'
import { readHosts } from './hosts-folder.ts'
import { foldersOf, hostOfFolder } from './hosts-lookup.ts'
import { isK3sCertsDir } from './k3s-rules.ts'
import { blockedOnlyByStarling } from './registry-blocks.ts'
import { hasSecondEntry } from './second-entry.ts'

/** Facts from containerd's hosts.toml files, for decisions that cannot wait for the disk. */
export interface HostsSnapshot {
  /** Whether the registry's file lists only mirrors inside the cluster. False if the file is missing or unreadable. */
  hasNoUpstream(registry: string): boolean
  /** Whether the registry's file lists the embedded mirror of K3s or RKE2. */
  hasEmbeddedMirror(registry: string): boolean
  /** Whether the registry's file lists the mirror again after the registry. */
  hasSecondEntry(registry: string): boolean
  /** The registries whose own file lists the embedded mirror, sorted. `*` stands for `_default`. */
  readonly embeddedRegistries: readonly string[]
  /** On K3s and RKE2, the registries whose default endpoint only Starling's files disable, sorted. */
  readonly ownBlocks: readonly string[]
}

interface FileFacts {
  readonly hasNoUpstream: boolean
  readonly hasEmbeddedMirror: boolean
  readonly hasSecondEntry: boolean
}

/** The state before the files are read. */
export const unknownHosts = snapshotOf(new Map(), [])

/** Reads every hosts.toml in `certsDir`. Never rejects. */
export async function readHostsSnapshot(config: NodeConfig): Promise<HostsSnapshot> {
  const byFolder = new Map<string, FileFacts>()
  for (const folder of await readdir(config.certsDir).catch(() => [])) {
    const file = await readHostsTomlIn(config.certsDir, folder)
    byFolder.set(folder, {
      hasNoUpstream: file !== undefined && upstreamEntries(config, file).length === 0,
      hasSecondEntry: hasSecondEntry(file?.hosts ?? []),
      hasEmbeddedMirror: file !== undefined && [...file.hosts, file.server].some(isEmbeddedMirror),
    })
  }
  const dirs = isK3sCertsDir(config.certsDir) ? await readHosts(config.certsDir).catch(() => []) : []
  return snapshotOf(byFolder, blockedOnlyByStarling(dirs))
}

function snapshotOf(byFolder: ReadonlyMap<string, FileFacts>, ownBlocks: readonly string[]): HostsSnapshot {
  const factsOf = (registry: string) =>
    byFolder.get(foldersOf(registry).find((folder) => byFolder.has(folder)) ?? '')
  return {
    ownBlocks,
    hasNoUpstream: (registry) => factsOf(registry)?.hasNoUpstream === true,
    hasEmbeddedMirror: (registry) => factsOf(registry)?.hasEmbeddedMirror === true,
    hasSecondEntry: (registry) => factsOf(registry)?.hasSecondEntry === true,
    embeddedRegistries: [...byFolder]
      .flatMap(([folder, { hasEmbeddedMirror }]) => (hasEmbeddedMirror ? hostOfFolder(folder) : []))
      // K3s also writes a directory for the mirror's own address.
      .filter(isShareable)
      .sort(),
  }
}
