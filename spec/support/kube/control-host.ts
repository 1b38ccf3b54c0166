// The parts of a control plane that run on the host, whichever distribution provides the API server.

import type { ChildProcess } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { endBy, type Outcome, runToEnd, startOwned } from '../processes.ts'
import { projectDir } from '../project.ts'
import type { KubePrograms } from './programs.ts'

/** Kubectl and Helm for one cluster. Disposal also ends the components on the host. */
export interface ControlClients extends AsyncDisposable {
  /** A kubeconfig with all rights. */
  readonly kubeconfig: string
  /** Never throws for the exit code. */
  run(program: 'kubectl' | 'helm' | 'helm3', args: readonly string[], input?: string): Promise<Outcome>
  /** Returns the output. @throws Error if the command fails */
  kubectl(...args: readonly string[]): Promise<string>
  /** Starts a long-running kubectl command with its standard output piped. It ends with the cluster at the latest. */
  startKubectl(...args: readonly string[]): ChildProcess
  /** Runs `kubectl apply` on a text and returns its output. @throws Error if the command fails */
  apply(manifests: string, ...args: readonly string[]): Promise<string>
  /** Returns the output. @throws Error if the command fails */
  helm(...args: readonly string[]): Promise<string>
}

/** Services under `cluster.local`, and the names of `hosts`. */
const corefile = (address: string, config: string, hosts: string) => `.:53 {
  bind ${address}
  kubernetes cluster.local {
    kubeconfig ${config}
  }
  hosts ${hosts} {
    ttl 1
    fallthrough
  }
}
`

/**
 * The caller writes `clients.kubeconfig`.
 * @param dir an existing directory for data and logs
 * @param address the address on which etcd and DNS listen, on their default ports
 */
export function controlHost(programs: KubePrograms, dir: string, address: string) {
  const config = join(dir, 'kubeconfig')
  // Do not pass the host's proxy variables to the cluster.
  const env = {
    PATH: `${join(projectDir, 'bin')}:${process.env.PATH}`,
    HOME: dir,
    KUBECONFIG: config,
    GOGC: process.env.GOGC,
  }
  const undo = new AsyncDisposableStack()
  const start = (name: keyof KubePrograms, ...args: readonly string[]) => {
    const log = openSync(join(dir, `${name}.log`), 'w')
    const child = startOwned(programs[name], args, { stdio: ['ignore', log, log], env })
    closeSync(log)
    undo.defer(() => endBy(child, 'SIGKILL'))
  }
  const run: ControlClients['run'] = (program, args, input) =>
    runToEnd(programs[program], args, { env, ...(input === undefined ? {} : { input }) })
  const orFail =
    (program: 'kubectl' | 'helm') =>
    async (...args: readonly string[]) => {
      const { code, stdout, stderr } = await run(program, args)
      if (code !== 0) throw new Error(`${program} ${args.join(' ')} ended with ${code}\n${stderr}${stdout}`)
      return stdout
    }
  const clients: ControlClients = {
    kubeconfig: config,
    run,
    kubectl: orFail('kubectl'),
    startKubectl(...args) {
      const child = startOwned(programs.kubectl, args, { env, stdio: ['ignore', 'pipe', 'ignore'] })
      undo.defer(() => endBy(child, 'SIGKILL'))
      return child
    },
    async apply(manifests, ...args) {
      const { code, stdout, stderr } = await run('kubectl', ['apply', '-f', '-', ...args], manifests)
      if (code !== 0) throw new Error(`kubectl apply ended with ${code}\n${stderr}`)
      return stdout
    },
    helm: orFail('helm'),
    [Symbol.asyncDispose]: () => undo.disposeAsync(),
  }
  return {
    clients,
    start,
    /** Returns its URL. */
    startEtcd(): string {
      const url = `http://${address}:2379`
      const etcd = ['--listen-client-urls', url, '--advertise-client-urls', url, '--unsafe-no-fsync']
      start('etcd', '--data-dir', join(dir, 'etcd'), ...etcd, '--listen-peer-urls', `http://${address}:2380`)
      return url
    },
    /** @param hosts a hosts file with additional names */
    async startDns(hosts: string): Promise<void> {
      await writeFile(join(dir, 'Corefile'), corefile(address, config, hosts))
      start('coredns', '-conf', join(dir, 'Corefile'))
    },
  }
}
