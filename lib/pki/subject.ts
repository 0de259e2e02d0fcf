import type { X509Certificate } from 'node:crypto'
import type { Certificate } from 'node:tls'

/** Returns the attributes of a certificate's subject, without the escaping of `certificate.subject`. */
export function readSubject(certificate: X509Certificate): Partial<Certificate> {
  // On Node.js 20, toLegacyObject() breaks node:tls for the whole process unless that module is already loaded.
  process.getBuiltinModule('tls')
  return certificate.toLegacyObject().subject ?? {}
}
