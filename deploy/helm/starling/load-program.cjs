// Unpacks the program from its ConfigMaps. The digest is in the pod's specification, so write access to them cannot change the program.
// The pod keeps a packed copy, from which it restarts if the ConfigMaps are gone. Further arguments are a command line of starling.
const fs = require('node:fs')
const path = require('node:path')
const [digest, from, to, ...command] = process.argv.slice(1)
const copy = `${to}/packed`
const parts = fs.readdirSync(from).filter((name) => /^\d+$/.test(name))
const packed = [[copy], parts.map((_, index) => `${from}/${index}`)]
  .map((files) => Buffer.concat(files.filter(fs.existsSync).map((file) => fs.readFileSync(file))))
  .find((bytes) => require('node:crypto').hash('sha256', bytes) === digest)
if (packed === undefined) {
  process.stderr.write(
    `the program's ConfigMaps are missing or do not match ${digest}; run kubectl starling install\n`,
  )
  process.exit(1)
}
for (const [name, mode, content] of JSON.parse(require('node:zlib').brotliDecompressSync(packed))) {
  fs.mkdirSync(path.dirname(`${to}/${name}`), { recursive: true })
  fs.writeFileSync(`${to}/${name}`, content, { encoding: 'latin1', mode })
}
fs.writeFileSync(`${copy}.new`, packed, { flush: true })
fs.renameSync(`${copy}.new`, copy)
if (command.length > 0) {
  process.argv = [process.execPath, `${to}/bin/starling.js`, ...command]
  void import(process.argv[1])
}
