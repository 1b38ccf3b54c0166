import { type Step, strays } from './steps.ts'

const update: Step = { do: 'update', node: 0, killAt: undefined }
const cache = { do: 'write', in: 'a.test', text: 'cache', inPlace: false } as const
const mirrorAll: Step = { do: 'change registries.yaml', to: 'all' }
const begin = [cache, mirrorAll, update]
const link: Step = { do: 'link the directory', from: 'a.test', in: 'b.test' }

const inherited: Step[] = [{ ...cache, in: '_default' }, mirrorAll, update]
const names = Object.keys(strays) as (keyof typeof strays)[]
const leaveStrays = names.map((name): Step => ({ do: 'leave a stray', in: 'c.test', name }))

/** Histories that have failed before. */
export const samples: Readonly<Record<string, readonly Step[]>> = {
  'a backup without hidden files is restored': [...begin, { do: 'back up' }, { do: 'restore' }, update],
  'a file alone is copied': [...begin, { do: 'copy the file', from: 'a.test', in: 'b.test' }, update],
  'one directory is read-only during a renewal': [
    ...begin,
    { do: 'make read-only', in: 'a.test' },
    { do: 'renew', node: 0 },
    { do: 'write', in: 'b.test', text: 'two caches', inPlace: false },
    update,
  ],
  'a comment is appended': [...begin, { do: 'append a comment', in: 'a.test' }, update],
  'a cache is retired by deleting its file': [...begin, { do: 'delete the file', in: 'a.test' }, update],
  'sed changes an address and a password': [
    ...begin,
    { do: 'change the address', in: 'a.test' },
    update,
    { do: 'change the password', in: 'a.test' },
    { do: 'pause', node: 0, killAt: undefined },
  ],
  'a playbook keeps rewriting a file': [...begin, cache, update, cache, update, cache, update],
  'a directory links to one with credentials': [
    cache,
    link,
    { do: 'change registries.yaml', to: 'a with credentials' },
    update,
  ],
  'a file is changed through a linked directory': [
    ...begin,
    link,
    update,
    { do: 'change the password', in: 'b.test' },
    update,
  ],
  'a file is created by appending': [mirrorAll, update, { do: 'create by appending', in: 'c.test' }, update],
  'a password changes in one file at a time, and _default is then retired': [
    { do: 'write', in: '_default', text: 'cache', inPlace: false },
    mirrorAll,
    { do: 'change each password' },
    { do: 'delete the directory', in: '_default' },
    update,
  ],
  'an editor opens a copy of _default, and quits': [
    ...inherited,
    { do: 'leave a stray', in: 'c.test', name: '.hosts.toml.swp' },
    update,
    { do: 'delete a stray', in: 'c.test', name: '.hosts.toml.swp' },
    update,
  ],
  'files that containerd ignores stay beside a copy of _default': [
    ...inherited,
    ...leaveStrays,
    update,
    { do: 'pause', node: 0, killAt: undefined },
    { do: 'change the address', in: '_default' },
    update,
  ],
  'two links form a loop': [
    cache,
    mirrorAll,
    { do: 'link the file', from: 'a.test', in: 'c.test' },
    { do: 'link the directory', from: 'c.test', in: 'a.test' },
    update,
  ],
  'a complete file is appended to that of a paused node': [
    { do: 'change registries.yaml', to: 'a with credentials' },
    { do: 'pause', node: 0, killAt: undefined },
    { do: 'create by appending', in: 'a.test' },
  ],
  "another registry's file is copied through a linked directory": [
    ...begin,
    link,
    { ...cache, in: 'c.test' },
    { do: 'copy the file', from: 'c.test', in: 'b.test' },
  ],
  'a file is replaced after sed has changed its copy for port 443': [
    ...begin,
    { do: 'change the password', in: 'all' },
    cache,
  ],
  'a file is linked through a linked directory': [
    ...inherited,
    cache,
    link,
    { do: 'link the file', from: '_default', in: 'b.test' },
    update,
  ],
  'a complete file is appended, and sed then also changes the inherited lines': [
    { ...cache, in: '_default' },
    mirrorAll,
    update,
    { do: 'change registries.yaml', to: 'a with credentials' },
    update,
    { do: 'create by appending', in: 'a.test' },
    { do: 'change the address', in: 'a.test' },
    update,
  ],
  'two nodes start together': [cache, mirrorAll, { do: 'update on both nodes at once' }],
  'a second node replaces a linked file just before its backup': [
    cache,
    mirrorAll,
    { do: 'link the file', from: 'a.test', in: 'c.test' },
    { do: 'update on both nodes at once', stallAt: 2 },
  ],
}
