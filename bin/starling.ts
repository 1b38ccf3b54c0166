#!/usr/bin/env -S MALLOC_ARENA_MAX=2 MALLOC_TRIM_THRESHOLD_=131072 node --max-semi-space-size=2
// A systemd unit or an image starts this file without bin/starling. An older Node.js would fail only in the middle of a pull.
const [major = 0, minor = 0] = process.versions.node.split('.').map(Number)
if ((major - 26 || minor - 1) < 0) {
  process.stderr.write(`starling: Node.js 26.1 or later is required, but this is ${process.versions.node}\n`)
  process.exit(1)
}
const argv = process.argv.slice(2)
function loadMain() {
  if (argv[0] === 'agent' || argv[0] === 'server') return import('../lib/tools/cli/node-main.ts')
  return argv[0] === 'installer'
    ? import('../lib/tools/cli/installer/main.ts')
    : import('../lib/tools/cli/main.ts')
}
const { main } = await loadMain()
const { processContext } = await import('../lib/tools/cli/context.ts')
await main(argv, processContext())

export {}
