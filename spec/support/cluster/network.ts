import { createServer } from 'node:net'

/** The network of a test cluster. */
export interface ClusterNetwork extends AsyncDisposable {
  /** The IP address at which the test reaches a node. */
  addressOf(index: number): string
  /** An address of the test itself that every node reaches, for an upstream registry. */
  readonly hostAddress: string
  /** The command that runs a program in a node's network namespace. */
  commandFor(index: number, file: string, args: readonly string[]): readonly [string, ...string[]]
}

/** A network that can drop packets. */
export interface CuttableNetwork extends ClusterNetwork {
  /** Drops packets between groups. Nodes in no group are isolated. */
  cut(groups: readonly (readonly number[])[]): Promise<void>
  /** Drops packets in one direction only. Replaces earlier cuts. */
  cutOneWay(from: number, to: number): Promise<void>
  /**
   * Drops the packets of a node's current TCP connections, like a firewall that has lost their state. Replaces earlier
   * cuts.
   */
  forgetConnections(index: number): Promise<void>
  /** Changes the last octet of a node's address to `last`. */
  moveTo(index: number, last: number): Promise<void>
  /** Drops all UDP packets, while TCP keeps working. Replaces earlier cuts. */
  blockUdp(): Promise<void>
  /** The number of packets to a node that were dropped since the last cut. */
  vanished(index: number): Promise<number>
  /** Resets every TCP connection between a node and the other nodes. UDP and `hostAddress` keep working. */
  resetTcp(index: number): Promise<void>
  /** Limits both directions of a node's link. `rate` uses the syntax of tc, such as `2mbit`. */
  setRate(index: number, rate: string): Promise<void>
  heal(): Promise<void>
  /** Takes the link of a node down or up, as when its cable is pulled. */
  setLink(index: number, up: boolean): Promise<void>
}

const subnetCount = 190 * 250
/** Processes start at different subnets, so that a subnet is rarely reused while its old connections are closing. */
let nextSubnet = process.pid * 31

/**
 * Reserves a /24 in 127/8 until this process ends, and returns its first three octets. The lock is an abstract Unix
 * socket, which Linux binds atomically and releases even after SIGKILL.
 */
function reserveSubnet(): string {
  for (let tries = 0; tries < 1000; tries += 1) {
    const number = nextSubnet++ % subnetCount
    const prefix = `127.${10 + Math.floor(number / 250)}.${number % 250}`
    const lock = createServer().on('error', () => {})
    if (lock.listen(`\0starling-test-${prefix}`).unref().listening) return prefix
  }
  throw new Error('no free network in 127/8')
}

/** A loopback address that no other test uses, so that all of its ports are free. */
export const reserveAddress = (): string => `${reserveSubnet()}.1`

/** Gives each node a loopback address that no other test uses. `addresses` overrides them. */
export function loopbackNetwork(addresses?: readonly string[]): ClusterNetwork {
  const prefix = reserveSubnet()
  return {
    hostAddress: '127.0.0.1',
    addressOf: (index) => addresses?.[index] ?? `${prefix}.${index + 1}`,
    commandFor: (_index, file, args) => [file, ...args],
    [Symbol.asyncDispose]: async () => {},
  }
}
