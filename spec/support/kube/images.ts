import { globSync, readFileSync, statSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { parse } from 'yaml'
import { builtBin } from '../built.ts'
import { writeOciArchive, writeOciLayout } from '../oci-files.ts'
import { buildImage, type PlatformImage, type TestImage } from '../oci-image.ts'
import { programFiles } from '../program-files.ts'
import { projectDir } from '../project.ts'
import type { TarFile } from '../tar.ts'
import { tempFolder } from '../temp-folder.ts'
import type { UpstreamRegistry } from '../upstream-registry.ts'
import type { KubeMachine } from './machine.ts'

/** An image whose container only sleeps. The same seed produces the same image. */
export async function sleepingImage(
  seed: string,
  sizeBytes = 1000,
  programs: readonly string[] = [],
): Promise<PlatformImage> {
  const files = await Promise.all(['sleep', ...programs].map((name) => programFiles(name)))
  const layers = [...files.map((own) => ({ sizeBytes: 0, files: own })), { sizeBytes }]
  return buildImage({ seed, layers, entrypoint: ['/sleep', 'infinity'] })
}

/** An image that has some of the host's programs in its `PATH`. */
export async function toolImage(...names: readonly string[]): Promise<PlatformImage> {
  const layers = await Promise.all(
    names.map(async (name) => ({ sizeBytes: 0, files: await programFiles(name) })),
  )
  return buildImage({ seed: names.join(), layers, env: ['PATH=/'] })
}

/** The Node.js that runs this, and what the command `starling` needs. */
async function baseFiles(): Promise<TarFile[]> {
  const scripts = ['sh', 'env', 'dirname', 'readlink', 'uname'].map((name) => programFiles(name))
  const found = (await Promise.all([programFiles('node', process.execPath), ...scripts])).flat()
  const placed = found.map((file) =>
    file.name.includes('/') ? file : { ...file, name: `usr/bin/${file.name}` },
  )
  const shell = placed.flatMap((file) => (file.name === 'usr/bin/sh' ? [{ ...file, name: 'bin/sh' }] : []))
  return [...new Map([...placed, ...shell].map((file) => [file.name, file])).values()]
}

function filesBelow(folder: string, place: string): TarFile[] {
  const paths = globSync('**', { cwd: folder }).filter((path) => statSync(join(folder, path)).isFile())
  return paths.sort().map((path) => {
    const { size: sizeBytes, mode } = statSync(join(folder, path))
    return { name: `${place}/${path}`, sizeBytes, mode, bytes: () => [readFileSync(join(folder, path))] }
  })
}

const { program } = parse(readFileSync(join(projectDir, 'deploy/helm/starling/values.yaml'), 'utf8'))
/** The name of the image on which the installer runs Starling. */
export const nodeReference = `${program.nodeImage}:${program.nodeTag}`
let builtNodeImage: Promise<PlatformImage> | undefined

/** A substitute for the official Node.js image. */
export function nodeImage(): Promise<PlatformImage> {
  builtNodeImage ??= baseFiles().then((files) =>
    buildImage({ seed: 'node', layers: [{ sizeBytes: 0, files }], env: ['PATH=/usr/bin:/bin'] }),
  )
  return builtNodeImage
}

/** Like `nodeImage`, but compressed and filled to a download size. */
export async function nodeImageOfSize(sizeBytes: number): Promise<PlatformImage> {
  const layers = [{ sizeBytes: 0, files: await baseFiles(), gzip: true }]
  const base = await buildImage({ seed: 'node', layers })
  const filler = { sizeBytes: Math.max(0, sizeBytes - (base.layers[0]?.size ?? 0)), gzip: 'stored' } as const
  return buildImage({ seed: 'node-filler', base, layers: [filler], env: ['PATH=/usr/bin:/bin'] })
}

/**
 * Starling's image, built from host files with the Dockerfile's entrypoint and environment. `spec/packaging` builds the
 * Dockerfile itself, which takes longer.
 */
export async function starlingImage(bin?: string): Promise<PlatformImage> {
  const folder = dirname(dirname(bin ?? (await builtBin())))
  const dockerfile = await readFile(join(projectDir, 'Dockerfile'), 'utf8')
  const lineOf = (word: string) => new RegExp(`^${word} (.*)$`, 'm').exec(dockerfile)?.[1] ?? ''
  return buildImage({
    seed: 'starling',
    base: await nodeImage(),
    layers: [{ sizeBytes: 0, files: filesBelow(folder, 'opt/starling') }],
    entrypoint: JSON.parse(lineOf('ENTRYPOINT')),
    env: lineOf('ENV').replace('$PATH', '/usr/bin:/bin').split(' '),
  })
}

/** Puts an image into a registry, under a name such as `team/app:1`. */
export async function pushImage(registry: UpstreamRegistry, name: string, image: TestImage): Promise<void> {
  await using layout = await tempFolder('layout')
  await writeOciLayout(layout.path, [{ name, image }])
  await registry.push(layout.path, name.slice(name.lastIndexOf(':') + 1), name)
}

/** Imports an image into containerd on these machines. */
export async function importImage(
  machines: readonly Pick<KubeMachine, 'importImages'>[],
  name: string,
  image: TestImage,
): Promise<void> {
  await using folder = await tempFolder('archive')
  const archive = join(folder.path, 'image.tar')
  await writeOciArchive(archive, [{ name, image }])
  await Promise.all(machines.map((machine) => machine.importImages(archive)))
}
