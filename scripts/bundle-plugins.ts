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
 * Loads Node.js's own modules as CommonJS. An ES import reads every export, including the lazy ones, so importing `node:http`
 * would load a WebSocket client into each thread.
 */
export const lazyBuiltins: Plugin = {
  name: 'lazy-builtins',
  resolveId(id, importer, { kind }) {
    // The bundler's own runtime, which implements CommonJS, is a virtual module too.
    if (!isBuiltin(id) || kind !== 'import-statement' || importer?.startsWith('\0')) return null
    return builtinPrefix + id.replace(/^(node:)?/, 'node:')
  },
  load: (id) =>
    id.startsWith(builtinPrefix)
      ? `module.exports = process.getBuiltinModule('${id.slice(builtinPrefix.length)}')`
      : null,
}
