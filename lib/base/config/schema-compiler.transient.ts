import { Ajv2020, type Options } from 'ajv/dist/2020.js'

/** Load it with `loadTransient`, because a node needs the compiler only while it reads its files. */
export function createCompiler(options: Options): Ajv2020 {
  return new Ajv2020(options)
}
