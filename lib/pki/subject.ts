import type { X509Certificate } from 'node:crypto'
import type { Certificate } from 'node:tls'
import { memoizeByObject } from '../util/memoize.ts'

/** Returns the attributes of a certificate's subject, without the escaping of `certificate.subject`. */
export const readSubject = memoizeByObject((certificate: X509Certificate): Readonly<Partial<Certificate>> => {
  // On Node.js 20, toLegacyObject() breaks node:tls for the whole process unless that module is already loaded.
  process.getBuiltinModule('tls')
  return certificate.toLegacyObject().subject ?? {}
})
