/** A private CA, and its certificate for a server on localhost. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { openPki } from '../../../api-server/pki/files.ts'
import { generatePrivateKey, publicKeyOf, signCaCertificate, signLeaf } from '../../../lib/pki/certificates.ts'
import { tempDir } from '../temp-dir.ts'

export async function createPrivateCa() {
  const pki = await openPki(tempDir())
  const server = await pki.issueClient({ commonName: 'server', dnsNames: ['localhost'] })
  const files = {
    ca: writeTempFile(pki.caCertificate),
    certificate: writeTempFile(server.certificate),
    key: writeTempFile(server.key),
  }
  return { certificate: pki.caCertificate, server, files }
}

/** A server certificate from an intermediate CA. Only for incomplete chains, because the root's path length is 0. */
export async function createChain() {
  const createKey = async (commonName: string) => ({
    subject: { commonName, organizations: [] },
    key: await generatePrivateKey(),
  })
  const [root, intermediate, leaf] = [await createKey('root'), await createKey('issuing'), await createKey('server')]
  const [notBefore, notAfter] = [new Date(0), new Date(Date.now() + 86_400_000)]
  const template = {
    subject: leaf.subject,
    publicKey: publicKeyOf(leaf.key),
    names: ['localhost'],
    notBefore,
    notAfter,
  }
  const certificate = await signLeaf(intermediate, { ...template, serverAuth: true, clientAuth: false })
  return {
    root: await signCaCertificate(root, notBefore, notAfter),
    intermediate: await signCaCertificate(root, notBefore, notAfter, intermediate),
    server: { certificate, key: leaf.key },
  }
}

export function writeTempFile(content: string): string {
  const path = join(tempDir(), 'file.pem')
  writeFileSync(path, content)
  return path
}
