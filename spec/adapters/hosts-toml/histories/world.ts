// Plays a history in two directories: a control that gets only the operator's steps, and one that Starling manages.

import assert from 'node:assert/strict'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { cleanupHosts, configureHosts } from '../../../../lib/adapters/hosts-toml/configure.ts'
import { type HostsDisk, nodeHostsDisk } from '../../../../lib/adapters/hosts-toml/hosts-disk.ts'
import { parseConfig } from '../../../../lib/base/config/config-file.ts'
import { parseRegistries } from '../../../../lib/base/config/registries-file.ts'
import { initTrust } from '../../../../lib/cluster/trust/init.ts'
import { tempFolder } from '../../../support/temp-folder.ts'
import { type Endpoint, endpointsOf, isMirror, isUsableTls, textAt } from './endpoints.ts'
import { isBrokenLink, isLink, isPossible, operate } from './operator.ts'
import { type OperatorStep, registries, type StarlingStep, type Step, settings, strays } from './steps.ts'

export interface Directories {
  readonly control: string
  readonly managed: string
}

/** A process waits before its write with this number, while another one runs. */
interface Stall {
  readonly at: number
  during(): Promise<unknown>
}

export const credentialsOfA = `Basic ${btoa('only:a')}`

export async function startHistories() {
  const folder = await tempFolder('histories')
  const names = ['0-0', '0-1', '1-0', '1-1']
  await initTrust({
    dir: join(folder.path, 'trust'),
    nodes: names.map((name) => ({ name: `n${name}`, addresses: ['127.0.0.1'] })),
  })
  const caPem = textAt(join(folder.path, 'trust/n0-0/server-ca.crt')) ?? ''
  const configOf = (name: string) => {
    const [node] = name.split('-')
    const text = `{manageHosts: true, resolveTags: current, dataDir: trust, trust: {dir: trust/n${name}}, registry: {listen: "127.0.0.1:${1 + Number(node)}"}}`
    return parseConfig(text, 'c.yaml', { hostname: `node-${node}`, folder: folder.path })
  }
  const configs = new Map(names.map((name) => [name, configOf(name)]))
  const plans = new Map(
    Object.entries(settings).map(([name, text]) => [name, parseRegistries(text, 'r.yaml')]),
  )

  /** @param onSeen runs whenever Starling has seen all changes */
  async function play(
    steps: readonly Step[],
    onSeen?: (directories: Directories) => Promise<void>,
  ): Promise<void> {
    const root = join(folder.path, 'run')
    const [control, managed] = [join(root, 'control'), join(root, 'managed')]
    fs.rmSync(root, { recursive: true, force: true })
    for (const dir of [control, managed]) fs.mkdirSync(dir, { recursive: true })
    let setting: keyof typeof settings = 'none'
    let readOnly: string | undefined
    let isSeen = true
    let erasers: ReturnType<typeof eraserOf>[] = []
    const renewals = [0, 0]
    /** The files that a running pull may still read TLS material from. */
    const inUse = new Map<string, boolean>()

    function checkTls(): void {
      for (const registry of [...registries, 'other.test'])
        for (const { files } of endpointsOf(managed, registry).filter(isMirror))
          for (const [path, isCa] of files) inUse.set(path, isCa)
      for (const [path, isCa] of inUse) assert.ok(isUsableTls(path, isCa), `${path} is no usable TLS file`)
    }

    /** Checks the directory after each write, and dies before the given one. */
    function diskOf(killAt: number | undefined, faults: unknown[], stall?: Stall): HostsDisk {
      let count = 0
      const guard =
        <A extends [string, ...unknown[]]>(act: (...args: A) => unknown) =>
        async (...args: A) => {
          if (++count >= (killAt ?? Number.POSITIVE_INFINITY)) throw new Error('killed')
          if (count === stall?.at) await stall.during()
          const isDenied = args.some((path) => `${path}/`.startsWith(`${managed}/${readOnly}/`))
          if (isDenied) throw Object.assign(new Error('read-only'), { code: 'EROFS' })
          await act(...args)
          try {
            checkTls()
          } catch (error) {
            faults.push(error)
          }
        }
      return {
        makeFolder: guard((path) => fs.mkdirSync(path)),
        openFolder: guard(nodeHostsDisk.openFolder),
        writeNew: guard((path, text, mode) => fs.writeFileSync(path, text, { flag: 'wx', mode })),
        link: guard((from, to) => fs.linkSync(from, to)),
        symlink: guard((text, path) => fs.symlinkSync(text, path)),
        rename: guard((from, to) => fs.renameSync(from, to)),
        removeFile: guard(fs.unlinkSync),
        removeTree: guard((path) => fs.rmSync(path, { recursive: true, force: true })),
        removeEmpty: guard(nodeHostsDisk.removeEmpty),
        sync: async () => {},
        settle: async () => inUse.clear(),
      }
    }

    /** @returns whether it has finished */
    async function run(
      kind: 'update' | 'pause' | 'clean up',
      node: number,
      killAt?: number,
      stall?: Stall,
    ): Promise<boolean> {
      const faults: unknown[] = []
      const disk = diskOf(killAt, faults, stall)
      const config = { ...configs.get(`${node}-${renewals[node]}`), certsDir: managed } as ReturnType<
        typeof configOf
      >
      const done =
        kind === 'clean up'
          ? cleanupHosts({ certsDir: managed, disk })
          : configureHosts({
              config,
              disk,
              registries: plans.get(setting) as ReturnType<typeof parseRegistries>,
              dockerDir: join(root, 'docker'),
              withoutMirror: kind === 'pause',
              usedRegistries: ['c.test'],
              askHostsSupport: async () => ({ referrers: true, serverOnly: true }),
            })
      const error = await done.then(
        () => undefined,
        (error: Error) => error,
      )
      if (faults.length > 0) throw faults[0]
      if (error !== undefined && killAt === undefined && readOnly === undefined) throw error
      return error === undefined || (killAt === undefined && readOnly !== undefined)
    }

    async function starling(step: StarlingStep): Promise<void> {
      inUse.clear()
      if (step.do === 'renew') {
        renewals[step.node] = 1 - (renewals[step.node] ?? 0)
        return
      }
      if (step.do === 'update on both nodes at once') {
        const other = () => run('update', 1, 1e9)
        await (step.stallAt === undefined
          ? Promise.all([run('update', 0, 1e9), other()])
          : run('update', 0, 1e9, { at: step.stallAt, during: other }))
        return starling({ do: 'update', node: 0, killAt: undefined })
      }
      const isFinished = await run(step.do, step.node, step.killAt)
      isSeen = isFinished && readOnly === undefined
      if (!isFinished) return
      // Links and `_default` tie other registries to a read-only directory.
      const isFree = (registry: string) =>
        isSeen ||
        (![registry, '_default'].includes(readOnly ?? '') && !hasLinks(control) && !hasLinks(managed))
      for (const registry of [...registries, 'other.test'].filter(isFree)) {
        const actual = endpointsOf(managed, registry)
        assertSameEndpoints(registry, actual, endpointsOf(control, registry))
        const isMirrored = new RegExp(`"\\*"|${registry}: {`).test(settings[setting].split('\n')[0] ?? '')
        if (step.do !== 'update') assert.deepEqual(actual.filter(isMirror), [], registry)
        else if (
          isMirrored &&
          !hasLoop(control) &&
          ![registry, '_default'].some((name) => isBrokenLink(join(control, name)))
        )
          assert.equal(actual[0]?.host, `127.0.0.1:${1 + step.node}`, registry)
      }
      if (!isSeen) return
      assert.ok(await run(step.do, step.node, 1), 'a second run has changed something')
      assert.deepEqual(passwordsIn(managed).difference(passwordsIn(control)), new Set(), 'replaced passwords')
      for (const [path, { text, mode }] of Object.entries(treeOf(managed)))
        if (text?.includes('PRIVATE KEY') || text?.includes(credentialsOfA)) assert.equal(mode, 0o600, path)
      if (step.do === 'clean up') assert.deepEqual(textsOf(managed), textsOf(control))
      await onSeen?.({ control, managed })
    }

    async function operator(step: OperatorStep, number: number): Promise<void> {
      if (step.do === 'change registries.yaml') {
        setting = step.to
        return
      }
      if (step.do === 'make writable' || step.do === 'restore') readOnly = undefined
      if ('name' in step) return operate(managed, step, number, caPem)
      if (!isPossible(control, step) || hasLoop(control)) return
      if (step.do === 'make read-only') {
        readOnly = step.in
        return
      }
      if (step.do === 'change each password') {
        readOnly = undefined
        await starling({ do: 'update', node: 0, killAt: undefined })
        if (hasLinks(control)) return
        for (const name of [...registries, '_default'] as const) {
          for (const dir of [control, managed])
            operate(dir, { do: 'change the password', in: name }, number, caPem)
          await run('update', 0)
        }
        isSeen = false
        return
      }
      // A link shows an outdated file until Starling has seen the last change, and so does a copy of `_default`.
      const readsCopies =
        hasLinks(control) ||
        hasLinks(managed) ||
        'from' in step ||
        step.do === 'back up' ||
        erasers.some((erases) => erases(step)) ||
        ('in' in step && step.in === 'all')
      if (readsCopies && !isSeen) {
        readOnly = undefined
        await starling({ do: 'update', node: 0, killAt: undefined })
      }
      erasers = [...(isSeen ? [] : erasers), eraserOf(step, control)]
      for (const dir of [control, managed]) operate(dir, step, number, caPem)
      if ('in' in step && step.in === 'all') passClockTick(join(root, 'clock'))
      isSeen = false
    }

    for (const [number, step] of steps.entries())
      await ('node' in step || step.do === 'update on both nodes at once'
        ? starling(step)
        : operator(step, number))
    readOnly = undefined
    await starling({ do: 'clean up', node: 0, killAt: undefined })
  }

  return { play, [Symbol.asyncDispose]: () => folder[Symbol.asyncDispose]() }
}

/** Starling orders the changes of two files by their times, which are equal within one tick of the file system's clock. */
function passClockTick(path: string): void {
  const now = () => {
    fs.writeFileSync(path, 'tick')
    return fs.statSync(path).ctimeMs
  }
  const start = now()
  while (now() < start + 0.01);
}

/**
 * Recognizes the later steps that would erase every trace of this one, so that two different controls have the same managed directory.
 * Creating a directory changes nothing if Starling has created it, and `sed` on all files looks like an edit of each copy of `_default`.
 */
function eraserOf(step: OperatorStep, control: string): (later: OperatorStep) => boolean {
  if (!('in' in step)) return () => false
  if (step.in === 'all') return (later) => 'in' in later && later.in === '_default'
  const isNew = !fs.existsSync(join(control, step.in))
  return (later) => isNew && 'in' in later && later.in === step.in && /^delete the (?:file|CA)/.test(later.do)
}

/** Apart from the mirror and registries.yaml, the registry has the control's endpoints. Repetitions have the same settings. */
function assertSameEndpoints(
  registry: string,
  actual: readonly Endpoint[],
  control: readonly Endpoint[],
): void {
  const isFromSettings = ({ host, headers }: Endpoint) =>
    registry === 'a.test' && host === 'a.test' && headers.authorization === credentialsOfA
  const comparable = ({ files, isRepeated, ...endpoint }: Endpoint, hasOtherCredentials: boolean) => ({
    ...endpoint,
    headers: { ...endpoint.headers, ...(hasOtherCredentials && { authorization: undefined }) },
  })
  const own = actual.filter((one) => !isMirror(one) && !(registry === 'a.test' && one.host === 'only-a.test'))
  const first = own.filter(({ isRepeated }) => !isRepeated)
  const replaced = (index: number) => first[index] !== undefined && isFromSettings(first[index])
  assert.deepEqual(
    first.map((one, index) => comparable(one, replaced(index))),
    control.map((one, index) => comparable(one, replaced(index))),
    registry,
  )
  for (const { host, headers, cas, skipVerify } of own)
    assert.ok(
      first.some(
        (one) =>
          JSON.stringify([one.host, one.headers, one.cas, one.skipVerify]) ===
          JSON.stringify([host, headers, cas, skipVerify]),
      ),
      host,
    )
}

/** Omits the strays, and the directories that exist only for them. */
function treeOf(dir: string, prefix = ''): Record<string, { text?: string; mode?: number }> {
  const entries = fs.readdirSync(dir, { withFileTypes: true }).flatMap((entry) => {
    const [path, name] = [join(dir, entry.name), prefix + entry.name]
    if (entry.name in strays) return []
    if (entry.name.startsWith('_starling-kept.')) return Object.entries(treeOf(path, `${name}/`))
    if (entry.isSymbolicLink()) return [[name, { text: `-> ${fs.readlinkSync(path)}` }]]
    if (entry.isDirectory()) return [[name, {}], ...Object.entries(treeOf(path, `${name}/`))]
    return [[name, { text: textAt(path), mode: fs.statSync(path).mode & 0o777 }]]
  })
  return Object.fromEntries(entries)
}

export const textsOf = (dir: string) =>
  Object.fromEntries(Object.entries(treeOf(dir)).map(([path, { text }]) => [path, text]))
const passwordsIn = (dir: string) =>
  new Set(
    Object.values(textsOf(dir))
      .join()
      .match(/password-\d+-/g),
  )
const pathsIn = (dir: string) =>
  fs.readdirSync(dir).flatMap((name) => [join(dir, name), join(dir, name, 'hosts.toml')])
const hasLinks = (dir: string) => Object.values(textsOf(dir)).some((text) => text?.startsWith('-> '))

/** Containerd fails every pull of such a registry, with or without Starling. */
function hasLoop(dir: string): boolean {
  return pathsIn(dir).some((path) => {
    try {
      return isLink(path) && fs.statSync(path, { throwIfNoEntry: false }) === null
    } catch {
      return true
    }
  })
}
