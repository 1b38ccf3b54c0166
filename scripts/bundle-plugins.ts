/** Bundler plugins that keep unused code out of a running node's memory. */
import { isBuiltin } from 'node:module'
import type { Plugin } from 'rolldown'

/** Replaces each `*.precomputed.ts` module with the values that it exports, which must be JSON. */
export const precompute: Plugin = {
  name: 'precompute',
  load: {
    filter: { id: /\.precomputed\.ts$/ },
    async handler(id) {
      return Object.entries(await import(id))
        .map(([name, value]) => `export const ${name} = JSON.parse(${JSON.stringify(JSON.stringify(value))})`)
        .join('\n')
    },
  },
}

const builtinPrefix = '\0builtin:'

/**
 * Reads only the used exports of Node.js's own modules. An ES import reads them all, including the lazy ones, so importing
 * `node:http` would load a WebSocket client into each thread.
 */
export const lazyBuiltins: Plugin = {
  name: 'lazy-builtins',
  resolveId(id, importer, { kind }) {
    // The bundler's own runtime is a virtual module too, and must not depend on others.
    if (!isBuiltin(id) || kind !== 'import-statement' || importer?.startsWith('\0')) return null
    return builtinPrefix + id.replace(/^(node:)?/, 'node:')
  },
  load(id) {
    if (!id.startsWith(builtinPrefix)) return null
    const name = id.slice(builtinPrefix.length)
    const builtin = `process.getBuiltinModule('${name}')`
    // The annotation lets the bundler drop the unused exports.
    const exported = (value: string, as: string, index: number) =>
      `const _${index} = /* @__PURE__ */ (() => ${value})(); export { _${index} as ${as} }`
    const keys = Object.keys(process.getBuiltinModule(name) ?? {})
    return ['default', ...keys]
      .map((key, index) => exported(index === 0 ? builtin : `${builtin}.${key}`, key, index))
      .join('\n')
  },
}
