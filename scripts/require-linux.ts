// The demo, the tests and the benchmarks need Linux. On other systems, their npm scripts end here with one sentence.
if (process.platform !== 'linux') {
  process.stderr.write(
    `Starling requires Linux, but this system is ${process.platform}; use a Linux virtual machine or container\n`,
  )
  process.exitCode = 1
}
