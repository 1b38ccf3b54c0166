/**
 * `npm run build [-- DIRECTORY [--no-declarations]]` builds the publishable package, by default in dist/. It contains the
 * bundled program, the public type declarations, runtime assets and the manual. Bundling the 1,300 modules
 * saves 0.47 CPU seconds and 23 MiB at startup.
 */
import { execFile } from 'node:child_process'
import { globSync } from 'node:fs'
import { chmod, copyFile, cp, mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { type InputOption, type OutputOptions, type RolldownOutput, rolldown } from 'rolldown'
import { lazyBuiltins, precompute } from './bundle-plugins.ts'
import { projectDir, readPackageFile } from './project.ts'
import { thirdPartyNotices } from './third-party.ts'

const program = 'bin/starling'
const plugin = 'bin/kubectl-starling'
const publicApi = 'lib/index'
/** The bundled implementation, which the public entry point loads after checking the Node.js version. */
const apiFile = 'lib/api'
/** The manual and the deployment files that it links to. `starling install` also reads the systemd unit. */
const copiedFiles = ['LICENSE', ...globSync('*.md', { cwd: projectDir }).sort(), 'docs', 'deploy']
const noticesFile = 'THIRD-PARTY.txt'
/** The package.json fields that are published unchanged. */
const keptKeys = ['name', 'version', 'description', 'license', 'type', 'engines'] as const

/** Returns the published package.json. It has no dependencies because they are bundled. */
export function publishedPackage(source: Readonly<Record<string, unknown>>): Record<string, unknown> {
  return {
    ...Object.fromEntries(keptKeys.map((key) => [key, source[key]])),
    bin: { starling: program, [basename(plugin)]: plugin },
    exports: { '.': { types: `./${publicApi}.d.ts`, default: `./${publicApi}.js` } },
    files: ['bin', 'lib', ...copiedFiles, noticesFile],
  }
}

/**
 * @param skipDeclarations skips the type declarations, which take most of the build time
 * @throws Error with the bundler or compiler output if the build fails
 */
export async function buildPackage(target: string, skipDeclarations = false): Promise<void> {
  await rm(target, { recursive: true, force: true })
  const [bundled, transients] = await Promise.all([
    bundle(target),
    bundleTransients(target),
    skipDeclarations ? undefined : declare(target),
  ])
  const assets = globSync('lib/**/*.*', { cwd: projectDir }).filter((path) => !/\.(ts|proto)$/.test(path))
  for (const asset of assets) {
    await mkdir(dirname(join(target, asset)), { recursive: true })
    await copyFile(join(projectDir, asset), join(target, asset))
  }
  for (const file of copiedFiles) {
    // npm pack drops symbolic links.
    await cp(join(projectDir, file), join(target, file), { recursive: true, dereference: true })
  }
  await writeFile(join(target, `${publicApi}.js`), entryOf(bundled))
  const modules = [bundled, ...transients]
    .flatMap(({ output }) => output)
    .flatMap((file) => (file.type === 'chunk' ? file.moduleIds : []))
  await writeFile(join(target, noticesFile), await thirdPartyNotices(modules))
  await writeFile(
    join(target, 'package.json'),
    `${JSON.stringify(publishedPackage(readPackageFile()), undefined, 2)}\n`,
  )
  for (const file of [program, plugin]) await copyFile(join(projectDir, file), join(target, file))
  for (const file of [program, `${program}.js`, plugin, `${plugin}.js`])
    await chmod(join(target, file), 0o755)
}

function bundle(target: string): Promise<RolldownOutput> {
  const entries = [program, plugin, ...modulesMatching('lib/**/worker.ts')].map((path) => [
    path,
    `${path}.ts`,
  ])
  const input = { ...Object.fromEntries(entries), [apiFile]: `${publicApi}.ts` }
  const names = { entryFileNames: '[name].js', chunkFileNames: 'lib/chunks/[name]-[hash].js' }
  // The image keeps each source map that covers Starling's code. This module would share the chunk of fastify, whose map has 0.8 MB.
  const groups = [{ name: 'service-stack', test: /service-stack\.ts$/ }]
  return writeBundle(input, { dir: target, format: 'esm', ...names, codeSplitting: { groups } })
}

/** Bundles each `*.transient.ts` module separately, for `loadTransient`. */
function bundleTransients(target: string): Promise<RolldownOutput[]> {
  return Promise.all(
    modulesMatching('lib/**/*.transient.ts').map((path) =>
      writeBundle(`${path}.ts`, { file: join(target, `${path}.cjs`), format: 'cjs', strict: true }),
    ),
  )
}

/** Returns paths without their extension. */
function modulesMatching(pattern: string): string[] {
  return globSync(pattern, { cwd: projectDir }).map((path) => path.slice(0, -'.ts'.length))
}

/**
 * Minification saves 8 MiB per node; `NODE_OPTIONS=--enable-source-maps` restores readable stack traces. The
 * output is ASCII so that V8 stores it with one byte per character. Licence texts go to THIRD-PARTY.txt.
 */
async function writeBundle(input: InputOption, options: OutputOptions): Promise<RolldownOutput> {
  await using build = await rolldown({
    cwd: projectDir,
    input,
    platform: 'node',
    plugins: [precompute, lazyBuiltins],
    // gRPC loads it only for its own channelz and ORCA services, which Starling does not use.
    external: ['@grpc/proto-loader'],
    // Any warning fails the build, so none may depend on the machine's speed.
    checks: { bundlerTimings: false },
    onLog(level, { message }) {
      if (level === 'warn') throw new Error(message)
    },
  })
  const text = { comments: false, charset: 'ascii', minify: true } as const
  return await build.write({ ...options, ...text, sourcemap: true, sourcemapExcludeSources: true })
}

/**
 * Generates the public entry point. It checks the Node.js version before loading the bundle, which older
 * versions cannot parse. It uses `require` because top-level await would break CommonJS consumers.
 */
function entryOf({ output }: RolldownOutput): string {
  const names = output.flatMap((file) =>
    file.fileName === `${apiFile}.js` && 'exports' in file ? file.exports : [],
  )
  const { engines } = readPackageFile()
  const oldest = engines.node.replace('>=', '')
  const [major, minor = 0] = oldest.split('.')
  return `import { createRequire } from 'node:module'
const { node } = process.versions
const [major, minor] = node.split('.')
if ((major - ${major} || minor - ${minor}) < 0) throw new Error(\`starling needs Node.js ${oldest} or later, and this is \${node}\`)
export const { ${names.join(', ')} } = createRequire(import.meta.url)('./${basename(apiFile)}.js')
`
}

/** Emits only the type declarations reachable from the public API. */
async function declare(target: string): Promise<void> {
  const all = join(target, '.declarations')
  const tsc = join(projectDir, 'node_modules', '.bin', 'tsc')
  const config = join(projectDir, 'scripts', 'tsconfig.build.json')
  await promisify(execFile)(tsc, ['--project', config, '--outDir', all], {
    cwd: projectDir,
    timeout: 120_000,
  }).catch(
    // The compiler prints its errors to standard output, which the error's message lacks.
    (error: Error & { stdout: string }) => {
      throw new Error(`${error.message}${error.stdout}`)
    },
  )
  const needed = new Set([`${publicApi}.d.ts`])
  for (const path of needed) {
    const text = await readFile(join(all, path), 'utf8')
    for (const [, imported = ''] of text.matchAll(/(?:from '|import\(")(\.[^'"]+)\.ts['"]/g))
      needed.add(`${join(dirname(path), imported)}.d.ts`)
    await mkdir(dirname(join(target, path)), { recursive: true })
    await writeFile(join(target, path), text)
  }
  await rm(all, { recursive: true })
}

if (import.meta.main) {
  const target = resolve(process.argv[2] ?? join(projectDir, 'dist'))
  await buildPackage(target, process.argv[3] === '--no-declarations')
  process.stdout.write(`Built ${target}\n`)
}
