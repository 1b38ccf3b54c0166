import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Lab } from '../../integration/containerd-lab.ts'
import type { LogLine } from '../../support/cluster/node-process.ts'
import { projectDir } from '../../support/project.ts'

/** Merges the nodes' logs and `marks` by time into `.tmp/networks/NAME.jsonl`, and returns that path. */
export async function saveLogs(lab: Lab, name: string, marks: readonly LogLine[]): Promise<string> {
  const directory = join(projectDir, '.tmp', 'networks')
  const file = join(directory, `${name}.jsonl`)
  const lines = lab.nodes
    .flatMap(({ starling }) =>
      starling.logs().map(({ time, ...fields }): LogLine => ({ time, machine: starling.name, ...fields })),
    )
    .concat(marks)
    .sort((a, b) => a.time.localeCompare(b.time))
  await mkdir(directory, { recursive: true })
  await writeFile(file, lines.map((line) => `${JSON.stringify(line)}\n`).join(''))
  return file
}
