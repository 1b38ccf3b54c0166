import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import protobuf, { type INamespace } from 'protobufjs'

const directory = join(import.meta.dirname, 'protos')
const files = readdirSync(directory).map((name) => join(directory, name))

/** The parsed `.proto` files. The build evaluates this module, so the package contains neither the files nor the parser. */
export const protos: INamespace = protobuf.loadSync(files.sort()).toJSON()
