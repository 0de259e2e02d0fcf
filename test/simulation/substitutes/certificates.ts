/** A server signs its front proxy's CA for each new store. The runs reuse the one from `issueCertificates`. */
import { signCaCertificate as sign } from '../../../lib/pki/certificates.ts'

const byKey = new Map<string, Promise<string>>()

export const signCaCertificate: typeof sign = (issuer, ...rest) => {
  const certificate = byKey.get(issuer.key) ?? sign(issuer, ...rest)
  byKey.set(issuer.key, certificate)
  return certificate
}
