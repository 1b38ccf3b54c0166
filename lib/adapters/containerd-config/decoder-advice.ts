// Containerd looks for an external gzip decoder once, on its own PATH. From 2.0 it prefers igzip, which is the fastest.

import { join } from 'node:path'
import { type CheckLine, ok } from '../../base/core/check-line.ts'
import type { Place } from '../../base/system/deployment-kind.ts'
import { firstReadable, sourceOfGenerated, talosFile } from './containerd-files.ts'
import type { ContainerdVersion } from './cri-settings.ts'

/** The PATH of a systemd service, and the directory that containerd's `opt` plugin adds to it. */
const serviceDirs = [
  '/opt/containerd/bin',
  '/usr/local/sbin',
  '/usr/local/bin',
  '/usr/sbin',
  '/usr/bin',
  '/sbin',
  '/bin',
]

/** `unknown` if the host's programs are not visible, as in a pod. */
export type IgzipState = 'installed' | 'missing' | 'unknown'

/** Undefined on other CPUs than x86-64, for which no gain is known. */
export async function findIgzip(
  place: Place,
  arch: string = process.arch,
  dirs: readonly string[] = serviceDirs,
): Promise<IgzipState | undefined> {
  if (arch !== 'x64') return undefined
  if (place !== 'machine') return 'unknown'
  return (await firstReadable(dirs.map((dir) => join(dir, 'igzip')))) ? 'installed' : 'missing'
}

/**
 * Suggests igzip, unless containerd cannot use it, or the node is Talos, which has it.
 * @param file containerd's main configuration file
 */
export function decoderLines(
  igzip: IgzipState | undefined,
  [major]: ContainerdVersion,
  file = '',
): CheckLine[] {
  if (igzip === undefined || major < 2 || file === talosFile) return []
  const { service = 'containerd' } = sourceOfGenerated(file, []) ?? {}
  const fix = `to unpack layers faster, install it (the package isal or isa-l-tools) and restart ${service}`
  const details = {
    installed: 'igzip is installed; containerd finds it when it starts',
    missing: `igzip is missing; ${fix}`,
    unknown: `this pod cannot see whether the host has igzip; ${fix}`,
  }
  return [{ what: 'gzip decoder', ...ok(details[igzip]) }]
}
