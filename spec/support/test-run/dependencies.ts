import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, normalize } from 'node:path/posix'
import { projectDir } from '../project.ts'
import { importsOf } from '../source-text.ts'

/** Returns the text of a source, or undefined if the file does not exist. */
export type ReadText = (path: string) => string | undefined

export const readSource: ReadText = (path) => {
  const file = join(projectDir, path)
  return existsSync(file) ? readFileSync(file, 'utf8') : undefined
}

/** Returns a function that maps some files and their transitive imports to their texts. Each file is read once. */
export function dependencyReader(readText: ReadText): (files: readonly string[]) => Map<string, string> {
  const cache = new Map<string, { readonly text: string; readonly imports: readonly string[] }>()
  const read = (path: string) => {
    const text = readText(path) ?? ''
    const imports = importsOf(text)
      .filter((specifier) => specifier.startsWith('.'))
      .map((specifier) => normalize(`${dirname(path)}/${specifier}`))
    cache.set(path, { text, imports })
    return { text, imports }
  }
  return (files) => {
    const texts = new Map<string, string>()
    const paths = new Set(files)
    for (const path of paths) {
      const { text, imports } = cache.get(path) ?? read(path)
      texts.set(path, text)
      for (const next of imports) paths.add(next)
    }
    return texts
  }
}
