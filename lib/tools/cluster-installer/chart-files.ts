import { mkdir, mkdtempDisposable, readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { isSea } from 'node:sea'
import { fileURLToPath } from 'node:url'
import { packageFileUrl } from '../../base/system/program-files.ts'

/** In the single executable, this directory is virtual, and exists only for this process. */
export const chartDir = fileURLToPath(new URL('deploy/helm/starling', packageFileUrl))

/** Calls `use` with a directory from which Helm can read the chart. The single executable writes a private copy for that time. */
export async function withChart<T>(use: (dir: string) => Promise<T>): Promise<T> {
  if (!isSea()) return use(chartDir)
  await using copy = await mkdtempDisposable(join(tmpdir(), 'starling-chart-'))
  for (const path of await readdir(chartDir, { recursive: true })) {
    if (!(await stat(join(chartDir, path))).isFile()) continue
    await mkdir(dirname(join(copy.path, path)), { recursive: true })
    await writeFile(join(copy.path, path), await readFile(join(chartDir, path)))
  }
  return await use(copy.path)
}
