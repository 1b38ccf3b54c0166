// Preloaded with `--import` into every thread of a node, this module appends a line to the file TUNING_LOG for each
// changed V8 flag and each use of `node:ffi`.

import { openSync, writeSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import v8 from 'node:v8'

const file = openSync(process.env.TUNING_LOG ?? '', 'a')

const { setFlagsFromString } = v8
v8.setFlagsFromString = (flags) => {
  writeSync(file, `${flags}\n`)
  setFlagsFromString(flags)
}
syncBuiltinESMExports()

const { getBuiltinModule } = process
process.getBuiltinModule = (id: string) => {
  if (id === 'node:ffi') writeSync(file, `${id}\n`)
  return getBuiltinModule(id) as never
}
