/** A private CA, and its certificate for a server on localhost. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { openPki } from '../../../api-server/pki/files.ts'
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

export function writeTempFile(content: string): string {
  const path = join(tempDir(), 'file.pem')
  writeFileSync(path, content)
  return path
}
