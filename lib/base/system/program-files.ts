import { createRequire, findPackageJSON } from 'node:module'
import { fileURLToPath, pathToFileURL } from 'node:url'

/** Base URL for locating program files. Bundling merges modules, so only paths relative to package.json are stable. */
export const packageFileUrl: URL = pathToFileURL(findPackageJSON(import.meta.url) ?? '')

/** Whether the program runs from a clone instead of a build. */
export const isSource = import.meta.url.endsWith('.ts')

/** Resolves a worker's entry point: `.ts` in the repository, `.js` in the built package. `path` has no extension. */
export function workerEntry(path: string): URL {
  return new URL(`${path}${isSource ? '.ts' : '.js'}`, packageFileUrl)
}

const transients = new Map<string, WeakRef<object>>()

/**
 * Loads `<path>.transient.ts` so that its code is garbage once its exports are unused. ES modules cannot be unloaded, so the
 * build turns it into a separate CommonJS bundle. It must share no state or classes with the rest of the program.
 */
export function loadTransient<Exports extends object>(path: string): Exports {
  const known = transients.get(path)?.deref()
  if (known !== undefined) return known as Exports
  const file = fileURLToPath(new URL(`${path}.transient${isSource ? '.ts' : '.cjs'}`, packageFileUrl))
  const require = createRequire(packageFileUrl)
  const loaded: Exports = require(file)
  delete require.cache[file]
  transients.set(path, new WeakRef(loaded))
  return loaded
}
