import { registerHooks } from 'node:module'

/** The exports of each replaced module, by its URL. The generated modules read them. */
export const replacements = new Map<string, object>()

const urlOf = (path: string) => new URL(`../../${path}`, import.meta.url).href

registerHooks({
  load(url, context, next) {
    const exports = replacements.get(url)
    if (exports === undefined) return next(url, context)
    const source = `import { replacements } from ${JSON.stringify(import.meta.url)}
      export const { ${Object.keys(exports)} } = replacements.get(import.meta.url)
      export const isReplaced = true`
    return { format: 'module', source, shortCircuit: true }
  },
})

/**
 * Replaces a module for this process. An export that `create` omits does not exist, so new code cannot reach the real host unnoticed.
 * @param path relative to the repository
 * @throws Error if the module is already loaded
 */
export async function replaceModule<Module extends object = Record<string, unknown>>(
  path: string,
  create: (real: Module) => Partial<Module>,
): Promise<void> {
  replacements.set(urlOf(path), create(await import(`${urlOf(path)}?real`)))
  if (!(await import(urlOf(path))).isReplaced) throw new Error(`${path} was loaded before its replacement`)
}
