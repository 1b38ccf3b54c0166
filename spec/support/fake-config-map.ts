// Kubectl's commands for one ConfigMap, which is stored as a pod would see it: a directory with one file for each key.

import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'

const [dir = '', verb, ...args] = process.argv.slice(2)
if (verb === 'create') mkdirSync(dir)
process.chdir(dir)
if (verb === 'get') {
  const data = Object.fromEntries(readdirSync('.').map((key) => [key, readFileSync(key, 'utf8')]))
  console.log(JSON.stringify(args.includes('--output=json') ? { data } : data))
}
if (verb === 'patch') {
  const { data } = JSON.parse(readFileSync(args.at(-1)?.replace('--patch-file=', '') ?? '', 'utf8'))
  for (const [key, value] of Object.entries<string | null>(data)) {
    if (value === null) rmSync(key, { force: true })
    else {
      writeFileSync(`../${key}`, value)
      renameSync(`../${key}`, key)
    }
  }
}
