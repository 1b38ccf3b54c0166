import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { globSync, readFileSync } from 'node:fs'
import { isBuiltin } from 'node:module'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { projectDir, readPackageFile } from '../support/project.ts'
import { importsOf } from '../support/source-text.ts'
import { dependencyReader, readSource } from '../support/test-run/dependencies.ts'
import { areas, barrels, importCycles, layerViolations, purityViolations, type SourceFile } from './layers.ts'
import { badNames, textViolations, tooLong } from './text-rules.ts'

const read = (path: string): SourceFile => ({ path, text: readFileSync(join(projectDir, path), 'utf8') })
const sources = globSync('{lib,bin,scripts,spec}/**/*.ts', { cwd: projectDir }).sort().map(read)
const product = sources.filter((file) => /^(?:lib|bin)\//.test(file.path))

/** Tracked text files, or only the sources in an unpacked archive without Git. */
function trackedFiles(): SourceFile[] {
  try {
    return execFileSync('git', ['ls-files', '-z'], { cwd: projectDir, encoding: 'utf8', stdio: 'pipe' })
      .split('\0')
      .filter((path) => path !== '' && path !== 'package-lock.json')
      .map(read)
      .filter((file) => !file.text.includes('\0'))
  } catch {
    return sources
  }
}

describe('the architecture', () => {
  it('has exactly the seven areas', () => {
    const found = new Set(product.flatMap(({ path }) => /^lib\/([^/]+)\//.exec(path)?.[1] ?? []))
    assert.deepEqual(found, new Set(areas))
  })

  it('forbids imports from higher layers and sibling directories', () => {
    assert.deepEqual(layerViolations(product), [])
  })

  it('has no import cycles', () => {
    assert.deepEqual(importCycles(sources), [])
  })

  it('keeps I/O, clocks, randomness, timers, process and console out of pure directories', () => {
    assert.deepEqual(purityViolations(product), [])
  })

  it('builds without spec', () => {
    const files = [...dependencyReader(readSource)(['scripts/build.ts']).keys()]
    assert.ok(files.includes('scripts/bundle-plugins.ts'))
    assert.deepEqual(
      files.filter((path) => path.startsWith('spec/')),
      [],
    )
    for (const path of ['Dockerfile', '.dockerignore', 'scripts/tsconfig.build.json'])
      assert.doesNotMatch(read(path).text, /\bspec\b/, path)
  })

  it('has no barrels inside lib', () => {
    assert.deepEqual(barrels(product), [])
  })

  it('gives each exported type and class its own name', () => {
    const names = product.flatMap(
      ({ text }) => text.match(/(?<=^export (?:interface|type|(?:abstract )?class) )\w+/gm) ?? [],
    )
    assert.ok(names.includes('BlobSource'))
    assert.deepEqual(
      names.filter((name, index) => names.indexOf(name) !== index),
      [],
    )
  })

  it('gives no private type the name of an exported one', () => {
    const namesIn = (text: string, prefix: string) =>
      text.match(new RegExp(`(?<=^${prefix}(?:interface|type|(?:abstract )?class) )\\w+`, 'gm')) ?? []
    const exported = new Set(product.flatMap(({ text }) => namesIn(text, 'export ')))
    const hidden = product.flatMap(({ path, text }) => namesIn(text, '').map((name) => ({ path, name })))
    assert.ok(exported.size > 0 && hidden.length > 0)
    assert.deepEqual(
      hidden.filter(({ name }) => exported.has(name)),
      [],
    )
  })

  it('exports only lib/index.ts', () => {
    const built = { types: './dist/lib/index.d.ts', default: './dist/lib/index.js' }
    assert.deepEqual(readPackageFile().exports, { '.': built })
  })

  it('has no file over 350 lines', () => {
    assert.deepEqual(tooLong(sources), [])
  })

  it('names its files in kebab-case', () => {
    assert.deepEqual(badNames(sources.map((file) => file.path)), [])
  })

  it('has no to-do markers, machine-specific paths or private keys', () => {
    assert.deepEqual(textViolations(trackedFiles()), [])
  })

  it('declares every package that the product imports, and imports every package that it declares', () => {
    const declared = Object.keys(readPackageFile().dependencies as Record<string, string>).sort()
    const imported = new Set(
      product
        .flatMap((file) => importsOf(file.text))
        .filter((specifier) => !specifier.startsWith('.') && !isBuiltin(specifier))
        .map((specifier) => /^(?:@[^/]+\/)?[^/]+/.exec(specifier)?.[0] ?? specifier),
    )
    assert.deepEqual([...imported].sort(), declared)
  })
})
