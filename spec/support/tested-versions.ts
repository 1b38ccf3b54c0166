// A test file names the programs that it has chosen at run time, and the runner repeats them beside the file's result.

const prefix = 'Tested with '

/** @param program with its version, such as `Kubernetes v1.34.3` */
export function reportVersion(program: string): void {
  process.stderr.write(`${prefix}${program}\n`)
}

/** The programs that a file's output has reported, without repetitions. */
export function testedVersions(output: string): string[] {
  const lines = output.split('\n').filter((line) => line.startsWith(prefix))
  return [...new Set(lines)].map((line) => line.slice(prefix.length))
}
