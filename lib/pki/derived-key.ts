/** Derives keys from a private key that all servers share, so that no other secret must be distributed. */
import { createPrivateKey, hkdfSync } from 'node:crypto'

/** HKDF over an EC key (PEM). The output reveals nothing about the key or about other purposes. */
export function derivedBytes(privateKey: string, purpose: string, length: number): Buffer {
  // Use the raw scalar, because the PEM encoding can vary.
  const { d = '' } = createPrivateKey(privateKey).export({ format: 'jwk' })
  return Buffer.from(hkdfSync('sha256', Buffer.from(d, 'base64url'), '', purpose, length))
}
