// The operator's steps, as shell commands would do them.

import * as fs from 'node:fs'
import { join } from 'node:path'
import { textAt } from './endpoints.ts'
import { type OperatorStep, strays, templates } from './steps.ts'

export const isLink = (path: string) =>
  fs.lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true
export const isBrokenLink = (path: string) => isLink(path) && !fs.existsSync(path)
const remove = (path: string) => fs.rmSync(path, { recursive: true, force: true })

/** Like `cp -a`. */
export function copy(from: string, to: string, includes = (_name: string) => true): void {
  const stats = fs.lstatSync(from)
  if (stats.isSymbolicLink()) fs.symlinkSync(fs.readlinkSync(from), to)
  else if (stats.isDirectory()) {
    fs.mkdirSync(to)
    for (const name of fs.readdirSync(from).filter(includes)) copy(join(from, name), join(to, name), includes)
  } else {
    fs.copyFileSync(from, to)
    fs.utimesSync(to, stats.atime, stats.mtime)
  }
}

/** Like `sed -i` or Ansible, which replace the file. */
function replace(path: string, text: string): void {
  fs.writeFileSync(`${path}.new`, text)
  fs.renameSync(`${path}.new`, path)
}

/** @param number makes the step's password, address or certificate unique */
export function operate(certsDir: string, step: OperatorStep, number: number, caPem: string): void {
  const dir = join(certsDir, 'in' in step ? step.in : '')
  const file = join(dir, 'hosts.toml')
  const edit = (change: (text: string) => string) => {
    const paths = dir.endsWith('/all')
      ? fs
          .readdirSync(certsDir)
          .sort()
          .map((name) => join(certsDir, name, 'hosts.toml'))
      : [file]
    // Like `grep -l … | xargs sed -i`.
    const matches = (path: string) =>
      textAt(path) !== undefined && change(textAt(path) ?? '') !== textAt(path)
    for (const path of paths.filter((path) => !path.includes('/.') && matches(path)))
      replace(path, change(textAt(path) ?? ''))
  }
  const ensureDir = () => fs.mkdirSync(dir, { recursive: true })
  const source = 'from' in step ? step.from : ''
  const actions: Partial<Record<OperatorStep['do'], () => void>> = {
    write() {
      if (step.do !== 'write') return
      ensureDir()
      const text = templates[step.text].replace('@', `password-${number}-`)
      if (step.inPlace) fs.writeFileSync(file, text)
      else replace(file, text)
    },
    'change the password': () => edit((text) => text.replaceAll(/password-\d+-/g, `password-${number}-`)),
    'change the address': () =>
      edit((text) => text.replaceAll(/cache-1(?:-\d+)?\.test/g, `cache-1-${number}.test`)),
    'append a comment': () => edit((text) => `${text}# Note ${number}\n`),
    'append a cache': () =>
      edit((text) => `${text}[host."https://cache-3-${number}.test"]\nskip_verify = true\n`),
    'create by appending'() {
      ensureDir()
      fs.appendFileSync(file, templates.cache.replace('@', `password-${number}-`))
    },
    'delete the file': () => remove(file),
    'delete the directory': () => remove(dir),
    'add a CA'() {
      ensureDir()
      replace(join(dir, 'ca.crt'), `${number}\n${caPem}`)
    },
    'delete the CA': () => remove(join(dir, 'ca.crt')),
    'copy the file'() {
      ensureDir()
      replace(file, textAt(join(certsDir, source, 'hosts.toml')) ?? '')
    },
    'copy the directory'() {
      remove(dir)
      copy(join(certsDir, source), dir)
    },
    'link the file'() {
      ensureDir()
      remove(file)
      fs.symlinkSync(`../${source}/hosts.toml`, file)
    },
    'link the directory'() {
      remove(dir)
      fs.symlinkSync(source, dir)
    },
    'leave a stray'() {
      if (!('name' in step) || !fs.existsSync(file)) return
      const [path, kind] = [join(dir, step.name), strays[step.name]]
      if (fs.lstatSync(path, { throwIfNoEntry: false }) !== undefined) return
      if (kind === 'file') fs.writeFileSync(path, 'stray')
      else if (kind === 'broken link') fs.symlinkSync('root@node.1', path)
      else if (kind === 'copy') fs.copyFileSync(file, path)
      else {
        fs.mkdirSync(path)
        fs.copyFileSync(file, join(path, 'hosts.toml'))
      }
    },
    'delete a stray': () => 'name' in step && fs.existsSync(dir) && remove(join(dir, step.name)),
    'back up'() {
      remove(`${certsDir}.backup`)
      copy(certsDir, `${certsDir}.backup`, (name) => !/^\.starling.*\.pem$/.test(name))
    },
    restore() {
      remove(certsDir)
      copy(`${certsDir}.backup`, certsDir)
    },
  }
  actions[step.do]?.()
}

/** Whether the step can run in a directory without Starling, and means the same in one with generated files. */
export function isPossible(control: string, step: OperatorStep): boolean {
  if (step.do === 'restore') return fs.existsSync(`${control}.backup`)
  if (!('in' in step) || step.in === 'all') return true
  const [dir, file] = [join(control, step.in), join(control, step.in, 'hosts.toml')]
  const isBroken = isBrokenLink(dir)
  if ('from' in step) {
    const source = join(control, step.from)
    const paths = [dir, source].map((path) => (fs.existsSync(path) ? fs.realpathSync(path) : path))
    if (!fs.existsSync(source) || paths[0] === paths[1] || (isBroken && step.do.endsWith('file')))
      return false
    return step.do.endsWith('directory') || fs.existsSync(join(source, 'hosts.toml'))
  }
  // Starling has replaced a linked file, so it cannot tell a write through that link from one that replaces it.
  if (step.do === 'write') return !isBroken && !(step.inPlace && isLink(file))
  if (step.do === 'create by appending') return !isLink(dir) && !isLink(file) && !fs.existsSync(file)
  if (step.do === 'add a CA') return !isBroken
  if (step.do === 'delete the directory') return fs.existsSync(dir) || isBroken
  if (step.do === 'make read-only') return fs.existsSync(dir) && !isLink(dir)
  if (step.do === 'delete the CA') return fs.existsSync(join(dir, 'ca.crt'))
  // Without a final newline, the shell would extend the last line.
  return step.do.startsWith('append') ? /(?:^|\n)$/.test(textAt(file) ?? 'missing') : fs.existsSync(file)
}
