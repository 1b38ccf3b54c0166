import { existsSync, readFileSync } from 'node:fs'
import { copyFile, mkdir, rmdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { eventually } from './eventually.ts'
import { runOrFail } from './processes.ts'
import { tempFolder } from './temp-folder.ts'

const v1 = {
  limit: 'memory.limit_in_bytes',
  swapLimit: 'memory.memsw.limit_in_bytes',
  usage: 'memory.usage_in_bytes',
  events: 'memory.oom_control',
}
const v2 = {
  limit: 'memory.max',
  swapLimit: 'memory.swap.max',
  usage: 'memory.current',
  events: 'memory.events',
}

/** Accounts for the memory of one Node.js program, as a container runtime does. It needs root. */
export interface MemoryCgroup extends AsyncDisposable {
  /** The command that runs Node.js with `args` in the cgroup. */
  command(args: readonly string[]): readonly [string, ...string[]]
  /** Usage without inactive page cache, which is what the kubelet and `kubectl top` report. */
  workingSetBytes(): number
  oomKills(): number
}

/** With cgroup v2, a cgroup that has processes cannot have children with a memory limit, so the new one is a sibling. */
function parentCgroup(): { readonly dir: string; readonly files: typeof v1 } {
  const own = readFileSync('/proc/self/cgroup', 'utf8')
  const [, inV1] = /^\d+:memory:(.*)$/m.exec(own) ?? []
  if (inV1 !== undefined) return { dir: join('/sys/fs/cgroup/memory', inV1), files: v1 }
  return { dir: join('/sys/fs/cgroup', dirname(/^0::(.*)$/m.exec(own)?.[1] ?? '/')), files: v2 }
}

let counter = 0

export async function createMemoryCgroup(limitBytes: number): Promise<MemoryCgroup> {
  await using undo = new AsyncDisposableStack()
  // The page cache is charged to its first reader. An uncached copy makes the executable count, as it does in a pod.
  const node = join(undo.use(await tempFolder('cgroup')).path, 'node')
  await copyFile(process.execPath, node)
  await runOrFail('sync', [node])
  await runOrFail('dd', [`if=${node}`, 'iflag=nocache', 'count=0'])

  const { dir: parent, files } = parentCgroup()
  const dir = join(parent, `starling-test-${process.pid}-${++counter}`)
  await mkdir(dir)
  undo.defer(async () => {
    await eventually(() => rmdir(dir).then(() => true), { what: `the processes of ${dir} have ended` })
  })
  await writeFile(join(dir, files.limit), String(limitBytes))
  // The limit of v1 covers memory and swap together.
  if (existsSync(join(dir, files.swapLimit)))
    await writeFile(join(dir, files.swapLimit), String(files === v1 ? limitBytes : 0))

  const read = (file: string) => readFileSync(join(dir, file), 'utf8')
  const field = (file: string, name: string) =>
    Number(new RegExp(`^${name} (\\d+)$`, 'm').exec(read(file))?.[1])
  const cleanup = undo.move()
  return {
    command: (args) => ['sh', '-c', 'echo $$ > "$0" && exec "$@"', join(dir, 'cgroup.procs'), node, ...args],
    workingSetBytes: () => Number(read(files.usage)) - field('memory.stat', 'inactive_file'),
    oomKills: () => field(files.events, 'oom_kill'),
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}
