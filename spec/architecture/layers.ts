import { dirname, normalize } from 'node:path/posix'
import { blankText, importsOf } from '../support/source-text.ts'

/** A source file: its path in the repository, with slashes, and its text. */
export interface SourceFile {
  readonly path: string
  readonly text: string
}

/** An area imports only from itself and from earlier areas. */
export const areas: readonly string[] = ['base', 'adapters', 'cluster', 'mirror', 'images', 'node', 'tools']

/** In addition, a module imports only from earlier rows. */
const layers: readonly (readonly string[])[] = [
  ['base/core'],
  ['base/system'],
  [
    'base/config',
    'base/archive',
    'adapters/upstream',
    'adapters/stores',
    'cluster/catalog',
    'cluster/membership',
    'mirror/flights',
  ],
  ['adapters/hosts-toml', 'mirror/access'],
  ['mirror/tags'],
  ['mirror/admission'],
  ['adapters/containerd-config', 'cluster/trust', 'mirror/routing', 'mirror/activity'],
  ['images/copies'],
  [
    'adapters/kubernetes',
    'adapters/ops-client',
    'cluster/network',
    'mirror/registry',
    'images/pull',
    'node/ops',
  ],
  ['cluster/peers'],
  ['mirror/wiring'],
  [
    'cluster/supervisor',
    'images/import',
    'images/spread',
    'images/keep',
    'images/prefetch',
    'images/export',
    'images/lazy',
    'images/retain',
  ],
  ['images/repair'],
  ['node'],
  ['tools/check', 'tools/host-installer'],
  ['tools/cluster-installer'],
  ['tools/cli'],
  ['bin'],
]

const pureFolders = [
  'lib/base/core/',
  'lib/base/archive/import-entries.ts',
  'lib/adapters/upstream/endpoint-state.ts',
  'lib/mirror/access/rules/',
  'lib/mirror/tags/rules/',
  ...['admit', 'clients', 'facts', 'questions', 'reasons'].map((name) => `lib/mirror/admission/${name}.ts`),
  'lib/mirror/activity/rules/',
  'lib/cluster/membership/machine/',
  'lib/cluster/catalog/replica/',
  'lib/mirror/flights/planner/',
  'lib/mirror/registry/transfer/plan/',
  'lib/mirror/routing/ranking/',
  'lib/images/copies/plan/',
  'lib/images/spread/plan/',
  'lib/images/import/desired/',
  'lib/images/keep/plan/',
  'lib/images/prefetch/plan/',
  'lib/adapters/kubernetes/pre-pull/',
  'lib/tools/cluster-installer/plan/',
  'lib/tools/cluster-installer/repair/plan/',
  'lib/tools/cli/plugin/rehearse/plan/',
]

/** `base/core`, …, `node`, `bin`. Undefined for lib/index.ts and for files outside the product. */
function moduleOf(path: string): string | undefined {
  const [top, area, name] = path.split('/')
  if (top === 'bin') return 'bin'
  if (top !== 'lib' || name === undefined) return undefined
  return area === 'node' && name !== 'ops' ? area : `${area}/${name}`
}

const areaOf = (module: string) => [...areas, 'bin'].indexOf(module.split('/')[0] ?? '')
const layerOf = (module: string) => layers.findIndex((layer) => layer.includes(module))

export function isPure(path: string): boolean {
  return pureFolders.some((folder) => path.startsWith(folder))
}

/** The path of a relative import, or undefined for a package import. */
export function resolveImport(from: string, specifier: string): string | undefined {
  return specifier.startsWith('.') ? normalize(`${dirname(from)}/${specifier}`) : undefined
}

/** Returns one line for each import that violates the layering. */
export function layerViolations(files: readonly SourceFile[]): string[] {
  const found: string[] = []
  for (const file of files) {
    const from = moduleOf(file.path)
    if (from === undefined && file.path !== 'lib/index.ts') continue
    if (from !== undefined && layerOf(from) === -1) {
      found.push(`${file.path}: ${from} is in no layer`)
      continue
    }
    for (const specifier of importsOf(file.text)) {
      const target = resolveImport(file.path, specifier)
      if (target === undefined) continue
      const to = moduleOf(target)
      const complain = (why: string) => found.push(`${file.path} imports ${target}: ${why}`)
      if (target === 'lib/index.ts') complain('the public face is for others')
      else if (to === undefined) complain('it is no product code')
      else if (from === undefined) {
        if (to === 'tools/cli' || to === 'bin') complain('the public face has no command line')
      } else if (areaOf(to) > areaOf(from) || layerOf(to) > layerOf(from))
        complain(`${to} stands above ${from}`)
      else if (layerOf(to) === layerOf(from) && to !== from) complain(`${to} is a sibling of ${from}`)
    }
  }
  return found
}

/** Returns each import cycle once. */
export function importCycles(files: readonly SourceFile[]): string[] {
  const graph = new Map(
    files.map((file) => [
      file.path,
      importsOf(file.text).flatMap((specifier) => resolveImport(file.path, specifier) ?? []),
    ]),
  )
  const cycles: string[] = []
  const done = new Set<string>()
  const visit = (path: string, trail: readonly string[]): void => {
    const seenAt = trail.indexOf(path)
    if (seenAt !== -1) cycles.push([...trail.slice(seenAt), path].join(' → '))
    if (seenAt !== -1 || done.has(path)) return
    for (const next of graph.get(path) ?? []) visit(next, [...trail, path])
    done.add(path)
  }
  for (const path of graph.keys()) visit(path, [])
  return cycles
}

/**
 * Modules without side effects, except for `resolve` of node:path (reads the working directory) and the
 * streams of node:zlib.
 */
const pureModules = new Set([
  'node:crypto',
  'node:util',
  'node:buffer',
  'node:path',
  'node:path/posix',
  'node:zlib',
])
const impurePackages =
  /^(?:libp2p|@libp2p\/(?!interface|peer-id|crypto)|@chainsafe\/libp2p|@grpc\/|fastify|pino|prom-client|commander)/
const impureCode: Readonly<Record<string, RegExp>> = {
  'the clock': /\bDate\.now\b|\bnew Date\(\s*\)|\bperformance\s*\.|\bhrtime\b/,
  chance: /\bMath\.random\b|\brandom(?:Bytes|UUID|Int|Fill|FillSync)\b|\bgetRandomValues\b/,
  timers: /\b(?:setTimeout|setInterval|setImmediate)\b/,
  'the process': /\bprocess\s*\.|\b(?:posix|win32|path)\.resolve\s*\(/,
  'the console': /\bconsole\s*\./,
  'the network': /\bfetch\s*\(|\bnew WebSocket\b/,
}

/** Pure directories must not use I/O, clocks, randomness, timers, process or console. */
export function purityViolations(files: readonly SourceFile[]): string[] {
  const found: string[] = []
  for (const file of files.filter((candidate) => isPure(candidate.path))) {
    for (const specifier of importsOf(file.text)) {
      const isImpureModule = specifier.startsWith('node:') && !pureModules.has(specifier)
      if (isImpureModule || impurePackages.test(specifier)) found.push(`${file.path} imports ${specifier}`)
    }
    const code = blankText(file.text)
    for (const [what, pattern] of Object.entries(impureCode)) {
      const match = pattern.exec(code)
      if (match === null) continue
      const line = code.slice(0, match.index).split('\n').length
      found.push(`${file.path}:${line} uses ${what}: ${match[0]}`)
    }
  }
  return found
}

/** Files in lib/ that only re-export, or that use `export *`. */
export function barrels(files: readonly SourceFile[]): string[] {
  return files
    .filter((file) => file.path.startsWith('lib/') && file.path !== 'lib/index.ts')
    .filter((file) => {
      const code = blankText(file.text, true)
      const rest = code
        .replace(/\b(?:import|export)\b(?:\s+type\b)?[\w\s{},*$]*?\bfrom\s*['"][^'"\n]+['"];?/g, '')
        .trim()
      return /\bexport\s+\*/.test(code) || (rest === '' && /\bexport\b/.test(code))
    })
    .map((file) => file.path)
}
