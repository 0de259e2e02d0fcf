/** Validates the CA certificates that a user supplies for an outgoing connection. */
import { X509Certificate } from 'node:crypto'

const PEM_BLOCK_START = /(?=-----BEGIN )/

/** Whether the text has PEM blocks, all of which are certificates. Like OpenSSL, it allows comments between them. */
export function isCaBundle(pem: string): boolean {
  const blocks = pem.split(PEM_BLOCK_START).filter((block) => block.startsWith('-----BEGIN '))
  return blocks.length > 0 && blocks.every(isCertificate)
}

function isCertificate(block: string): boolean {
  try {
    return new X509Certificate(block).raw.length > 0
  } catch {
    return false
  }
}
