/**
 * The signed index of a release channel, served as `<url>/<name>.json`. It is signed by the key that signs the bundles,
 * and includes that key's certificate, so the keyring that verifies bundles also verifies the index.
 */

import { sign, verify, type X509Certificate } from 'node:crypto'
import * as z from 'zod'
import { type KeyPair, parseCertificates } from '../../pki/certificates.ts'
import { checkClock } from '../../time/clock.ts'

const ChannelRelease = z.object({
  version: z.string().min(1),
  compatible: z.string(),
  /** A file next to the index. */
  file: z.string().regex(/^\w[\w.+~-]*$/),
  sha256: z.string().regex(/^[0-9a-f]{64}$/),
  size: z.int(),
})
export type ChannelRelease = Readonly<z.infer<typeof ChannelRelease>>

const ChannelIndex = z.object({
  channel: z.string(),
  /** Increases with every publication, so that an old index cannot be replayed. */
  serial: z.int(),
  /** Newest first. */
  releases: z.tuple([ChannelRelease], ChannelRelease),
})
export type ChannelIndex = Readonly<z.infer<typeof ChannelIndex>>

const Envelope = z.object({ signed: z.unknown(), certificate: z.string(), signature: z.base64() })

const CODE_SIGNING = '1.3.6.1.5.5.7.3.3'

/** `reason` becomes the reason of the ChannelReady condition. */
export class ChannelError extends Error {
  readonly reason: 'Unreachable' | 'NoKeyring' | 'InvalidIndex' | 'InvalidSignature' | 'StaleIndex'

  constructor(reason: ChannelError['reason'], message: string) {
    super(message)
    this.reason = reason
  }
}

/** The prefix keeps a signature over anything else from passing as one over an index. */
function signedBytes(signed: unknown): Buffer {
  return Buffer.from(`flotilla channel index v1\n${JSON.stringify(signed)}`)
}

export function signIndex(index: ChannelIndex, { certificate, key }: KeyPair): string {
  const signed = ChannelIndex.parse(index)
  const signature = sign('sha256', signedBytes(signed), key).toString('base64')
  return `${JSON.stringify({ signed, certificate, signature }, null, 2)}\n`
}

export interface IndexTrust {
  readonly channel: string
  /** The trusted CA certificates, in PEM format. */
  readonly keyring: string
  readonly now: Date
}

/** Throws a ChannelError, whose message continues a sentence about the index. */
export function verifyIndex(text: string, trust: IndexTrust): ChannelIndex {
  const envelope = Envelope.safeParse(parseJson(text)).data
  if (envelope === undefined)
    throw new ChannelError('InvalidSignature', 'is not signed; create it with "flotilla os publish"')
  const { publicKey } = trustedSigner(envelope.certificate, trust)
  if (!verify('sha256', signedBytes(envelope.signed), publicKey, Buffer.from(envelope.signature, 'base64')))
    throw new ChannelError('InvalidSignature', 'was modified after it was signed')
  const index = ChannelIndex.safeParse(envelope.signed).data
  if (index === undefined) throw new ChannelError('InvalidIndex', 'has an unknown format')
  if (index.channel !== trust.channel)
    throw new ChannelError('InvalidIndex', `was signed for channel ${index.channel}, not ${trust.channel}`)
  return index
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    throw new ChannelError('InvalidIndex', 'is not JSON')
  }
}

function trustedSigner(pem: string, { keyring, now }: IndexTrust): X509Certificate {
  const authorities = parseCertificates(keyring)
  if (authorities.length === 0)
    throw new ChannelError('NoKeyring', 'cannot be verified: the keyring contains no valid certificate')
  const [signer] = parseCertificates(pem)
  const issuer = authorities.find((one) => signer?.checkIssued(one) && signer.verify(one.publicKey))
  if (signer === undefined || issuer === undefined)
    throw new ChannelError('InvalidSignature', 'is signed by a key that the keyring does not trust')
  if (!signer.keyUsage?.includes(CODE_SIGNING))
    throw new ChannelError('InvalidSignature', 'is signed with a certificate that is not for code signing')
  for (const { validFrom, validTo } of [signer, issuer])
    if (now < new Date(validFrom) || now > new Date(validTo))
      throw new ChannelError(
        'InvalidSignature',
        `depends on a certificate valid only from ${validFrom} to ${validTo}; ${checkClock('the server')}`,
      )
  return signer
}
