import { createPrivateKey } from 'node:crypto'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { KubeletFiles } from '../../../lib/base/core/config.ts'
import type { KeyPair } from '../../../lib/base/core/credentials.ts'
import { clientAuthUsage, serverAuthUsage } from '../../../lib/cluster/trust/certificate-chain.ts'
import { type ForeignTerms, makeForeignCertificate } from './foreign-pki.ts'

const yearMs = 365 * 86_400_000

/** Certificates with the subjects, names and files that K3s and RKE2 use. */
export interface K3sPki {
  readonly serverCa: KeyPair
  readonly clientCa: KeyPair
  serving(name: string, terms?: Partial<ForeignTerms>): Promise<KeyPair>
  client(name: string, terms?: Partial<ForeignTerms>): Promise<KeyPair>
  /** Overwrites the files of an agent directory in place, as K3s does. */
  write(dir: string, serving: KeyPair, client: KeyPair): Promise<KubeletFiles>
  /** The PKI after `k3s certificate rotate-ca`, with new roots that the current ones have cross-signed. */
  rotated(): Promise<K3sPki>
  /** A PKI whose CA files contain only an intermediate CA below the current one. */
  subordinate(): Promise<K3sPki>
}

export function k3sFilesIn(dir: string): KubeletFiles {
  return {
    serverCa: join(dir, 'server-ca.crt'),
    clientCa: join(dir, 'client-ca.crt'),
    servingCert: join(dir, 'serving-kubelet.crt'),
    servingKey: join(dir, 'serving-kubelet.key'),
    clientCert: join(dir, 'client-kubelet.crt'),
    clientKey: join(dir, 'client-kubelet.key'),
    psk: join(dir, 'psk'),
  }
}

const makeCa = (name: string, terms?: Partial<ForeignTerms>) =>
  makeForeignCertificate({ name, ca: {}, notAfterMs: Date.now() + 10 * yearMs, ...terms })

/** The CA file has K3s's order: the issuing CA, the new root, its cross-signed copy and the old root. */
async function rotateCa(kind: string, old: KeyPair): Promise<KeyPair> {
  const rootName = `k3s-${kind}-root@1800000000`
  const root = await makeCa(rootName)
  const crossSigned = await makeCa(rootName, { issuer: old, keyPem: root.keyPem })
  const ca = await makeCa(`k3s-${kind}-ca@1800000000`, { issuer: root })
  return { ...ca, certPem: [ca, root, crossSigned, old].map(({ certPem }) => certPem).join('') }
}

export async function makeK3sPki(): Promise<K3sPki> {
  return pkiOf(await makeCa('k3s-server-ca@1700000000'), await makeCa('k3s-client-ca@1700000000'))
}

function pkiOf(serverCa: KeyPair, clientCa: KeyPair): K3sPki {
  const issue = async (issuer: KeyPair, terms: ForeignTerms) => {
    const { certPem, keyPem } = await makeForeignCertificate({
      issuer,
      notAfterMs: Date.now() + yearMs,
      ...terms,
    })
    const sec1 = createPrivateKey(keyPem).export({ type: 'sec1', format: 'pem' }).toString()
    return { certPem: certPem + issuer.certPem, keyPem: sec1 }
  }
  return {
    serverCa,
    clientCa,
    rotated: async () => pkiOf(await rotateCa('server', serverCa), await rotateCa('client', clientCa)),
    subordinate: async () =>
      pkiOf(await makeCa('server-ca', { issuer: serverCa }), await makeCa('client-ca', { issuer: clientCa })),
    serving: (name, terms) =>
      issue(serverCa, {
        name,
        usages: [serverAuthUsage],
        dns: [name, 'localhost'],
        ips: ['127.0.0.1'],
        ...terms,
      }),
    client: (name, terms) =>
      issue(clientCa, {
        name: `system:node:${name}`,
        organization: 'system:nodes',
        usages: [clientAuthUsage],
        ...terms,
      }),
    async write(dir, serving, client) {
      const files = k3sFilesIn(dir)
      const texts: KubeletFiles = {
        serverCa: serverCa.certPem,
        clientCa: clientCa.certPem,
        servingCert: serving.certPem,
        servingKey: serving.keyPem,
        clientCert: client.certPem,
        clientKey: client.keyPem,
        psk: `${'5a'.repeat(32)}\n`,
      }
      await mkdir(dir, { recursive: true })
      for (const key of Object.keys(files) as (keyof KubeletFiles)[])
        await writeFile(files[key], texts[key], { mode: 0o600 })
      return files
    },
  }
}
