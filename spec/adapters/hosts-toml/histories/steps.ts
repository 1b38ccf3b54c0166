// The steps of a history in `certs.d`.

import { fc } from '../../../support/fast-check.ts'

export const registries = ['a.test', 'b.test', 'c.test'] as const
const directories = [...registries, '_default'] as const
type Directory = (typeof directories)[number]

/** Each `@` stands for a new password. */
export const templates = {
  cache: `# The site's cache\nserver = ""\n\n[host."https://cache-1.test"]\n  capabilities = ["pull", "resolve"]\n  [host."https://cache-1.test".header]\n    authorization = "@"\n`,
  'two caches': `[host.'https://cache-1.test']\ncapabilities = [\n  "pull", # blobs\n  "resolve",\n]\n\n# Slower\n[host."https://cache-2.test"]\nheader = { authorization = "@" }\n`,
  'own server': `server = "https://cache-2.test"\r\n[header]\r\nauthorization = "@"\r\n[host]\r\n`,
  'no final newline': `[host."https://cache-2.test"]\nskip_verify = true\n[header]\nx-token = "@"\n# end`,
  typo: `[host."https://cache-1.test"\nauthorization = "@"\n`,
  empty: '',
} as const

/** Only `a.test` has credentials and an endpoint in registries.yaml. */
export const settings = {
  all: 'mirrors: {"*": {}}',
  'only b': 'mirrors: {b.test: {}}',
  'a with credentials': 'mirrors: {a.test: {}}\nconfigs: {a.test: {auth: {username: only, password: a}}}',
  'a with an endpoint': 'mirrors: {a.test: {endpoint: ["https://only-a.test"]}, c.test: {}, "*": {}}',
  none: 'mirrors: {}',
} as const

/** Entries that containerd ignores, as editors, backups and tools leave them beside a hosts.toml. */
export const strays = {
  '.hosts.toml.swp': 'file',
  'hosts.toml.bak': 'copy',
  'hosts.toml.kept-by-starling.old': 'file',
  '.#hosts.toml': 'broken link',
  'unused.key': 'file',
  'earlier.crt': 'directory',
} as const

export type OperatorStep =
  /** Only the managed directory gets these entries, because they must change nothing. */
  | { do: 'leave a stray' | 'delete a stray'; in: Directory; name: keyof typeof strays }
  | { do: 'write'; in: Directory; text: keyof typeof templates; inPlace: boolean }
  /** Runs `sed -i`, on one file or on all. */
  | { do: 'change the password' | 'change the address'; in: Directory | 'all' }
  | { do: 'append a comment' | 'append a cache'; in: Directory }
  /** Runs `mkdir -p` and `>>` where the operator has no file. */
  | { do: 'create by appending'; in: Directory }
  /** Changes the password in one file at a time, `_default` last, while Starling runs. */
  | { do: 'change each password' }
  | { do: 'delete the file' | 'delete the directory' | 'add a CA' | 'delete the CA'; in: Directory }
  | {
      do: 'copy the file' | 'copy the directory' | 'link the file' | 'link the directory'
      from: Directory
      in: Directory
    }
  | { do: 'make read-only'; in: Directory }
  | { do: 'back up' | 'restore' | 'make writable' }
  | { do: 'change registries.yaml'; to: keyof typeof settings }

export type StarlingStep =
  /** `killAt` is the number of the write before which the process dies. */
  | { do: 'update' | 'pause' | 'clean up'; node: 0 | 1; killAt: number | undefined }
  | { do: 'renew'; node: 0 | 1 }
  /** With `stallAt`, the second node does all of its work before that write of the first. */
  | { do: 'update on both nodes at once'; stallAt?: number | undefined }

export type Step = OperatorStep | StarlingStep

const one = <const T>(...values: T[]) => fc.constantFrom(...values)
const keysOf = <T extends object>(object: T) => one(...(Object.keys(object) as (keyof T)[]))
const directory = one(...directories)
const node = one(0, 0, 0, 1)
const weighted = (weight: number, arbitrary: fc.Arbitrary<Step>) => ({ weight, arbitrary })
const write = fc.record({ do: one('write'), in: directory, text: keysOf(templates), inPlace: fc.boolean() })
const setting = fc.record({ do: one('change registries.yaml'), to: keysOf(settings) })

const step: fc.Arbitrary<Step> = fc.oneof(
  weighted(3, write),
  weighted(
    3,
    fc.record({ do: one('change the password', 'change the address'), in: one(...directories, 'all') }),
  ),
  weighted(
    2,
    fc.record({ do: one('append a comment', 'append a cache', 'create by appending'), in: directory }),
  ),
  weighted(
    3,
    fc.record({
      do: one('delete the file', 'delete the directory', 'add a CA', 'delete the CA'),
      in: directory,
    }),
  ),
  weighted(
    4,
    fc.record({
      do: one('copy the file', 'copy the directory', 'link the file', 'link the directory'),
      from: directory,
      in: directory,
    }),
  ),
  weighted(
    3,
    fc.record({
      do: one('leave a stray', 'leave a stray', 'delete a stray'),
      in: directory,
      name: keysOf(strays),
    }),
  ),
  weighted(1, fc.record({ do: one('make read-only'), in: directory })),
  weighted(2, fc.record({ do: one('back up', 'restore', 'make writable', 'change each password') })),
  weighted(2, setting),
  weighted(6, fc.record({ do: one('update'), node, killAt: one(undefined) })),
  weighted(
    4,
    fc.record({
      do: one('update', 'update', 'pause', 'clean up'),
      node,
      killAt: fc.option(fc.integer({ min: 1, max: 30 }), { nil: undefined }),
    }),
  ),
  weighted(1, fc.record({ do: one('renew'), node })),
  weighted(
    2,
    fc.record({
      do: one('update on both nodes at once'),
      stallAt: fc.option(fc.integer({ min: 1, max: 12 }), { nil: undefined, freq: 3 }),
    }),
  ),
)

/** Begins with files from before Starling. */
export const history: fc.Arbitrary<Step[]> = fc
  .tuple(
    fc.array(write, { minLength: 1, maxLength: 3 }),
    setting,
    fc.array(step, { maxLength: 20, size: 'max' }),
  )
  .map(([files, first, steps]) => [...files, first, ...steps])
