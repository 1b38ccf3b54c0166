// Unpacks the program from its ConfigMaps. The digest is in the pod's specification, so write access to them cannot change the program.
const fs = require('node:fs')
const path = require('node:path')
const [digest, from, to] = process.argv.slice(-3)
const parts = fs.readdirSync(from).filter((name) => /^\d+$/.test(name))
const packed = Buffer.concat(parts.map((_, index) => fs.readFileSync(`${from}/${index}`)))
if (require('node:crypto').hash('sha256', packed) !== digest) {
  process.stderr.write(`the program's ConfigMaps do not match ${digest}; run kubectl starling install\n`)
  process.exit(1)
}
for (const [name, mode, content] of JSON.parse(require('node:zlib').brotliDecompressSync(packed))) {
  fs.mkdirSync(path.dirname(`${to}/${name}`), { recursive: true })
  fs.writeFileSync(`${to}/${name}`, content, { encoding: 'latin1', mode })
}
