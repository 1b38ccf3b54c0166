import { readFile } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { runOrFail } from './processes.ts'
import { findProgram } from './requirements.ts'
import type { TarFile } from './tar.ts'

/**
 * The shared libraries of a program according to `ldd`, each with its path on the host and its path in an image. An image has
 * no `ld.so.cache`, so each library goes beside the C library, where the loader looks by default. The loader keeps its own path.
 */
export async function librariesOf(program: string): Promise<{ path: string; as: string }[]> {
  const { stdout } = await runOrFail('ldd', [program])
  const libc = /libc\.so\S* => (\/\S+)/.exec(stdout)?.[1] ?? '/lib/libc.so'
  return [...stdout.matchAll(/(?:(\S+) => )?(\/\S+) \(0x/g)].map(([, name, path = '']) => ({
    path,
    as: resolve(dirname(libc), name ?? path),
  }))
}

/** The files that a layer needs to run a host program: the program as `/<name>`, and its libraries. */
export async function programFiles(name: string, program = findProgram(name)): Promise<TarFile[]> {
  if (program === undefined) throw new Error(`this machine has no ${name}`)
  const files = [{ path: program, as: name }]
  for (const { path, as } of await librariesOf(program)) files.push({ path, as: as.slice(1) })
  const made: TarFile[] = []
  for (const { path, as } of files) {
    const bytes = await readFile(path)
    made.push({ name: as, sizeBytes: bytes.length, mode: 0o755, bytes: () => [bytes] })
  }
  return made
}
