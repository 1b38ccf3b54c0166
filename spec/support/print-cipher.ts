/** Connects to a peer as a node does, and prints the cipher. Standard input is the JSON of `{ credentials, peer }`. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { connect } from 'node:tls'
import { systemClock } from '../../lib/base/system/clock.ts'
import { PeerIdentity } from '../../lib/mirror/registry/peers/peer-identity.ts'

const { credentials, peer } = JSON.parse(readFileSync(0, 'utf8'))
const options = new PeerIdentity(credentials, systemClock).tlsOptions(peer)
const socket = connect({ ...options, host: peer.addresses[0], port: peer.registryPort })
await once(socket, 'secureConnect')
process.stdout.write(socket.getCipher().name)
socket.destroy()
