/**
 * Derives the ServiceAccount token signing key from the CA key, which every server has. Nothing is stored, and the
 * public key reveals nothing about the CA key.
 */
import { createECDH, createPrivateKey, type KeyObject } from 'node:crypto'
import { derivedBytes } from '../../lib/pki/derived-key.ts'

const PURPOSE = 'flotilla serviceaccount tokens'
/** The order of the P-256 group. */
const ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n
const SCALAR_BYTES = 32
/** Longer than a scalar, to avoid modulo bias. */
const DERIVED_BYTES = 48

export function tokenKeyOf(authorityKey: string): KeyObject {
  return derivedKey(authorityKey, PURPOSE)
}

/** Deterministically derives an ECDSA P-256 key from a PEM key. */
export function derivedKey(privateKey: string, purpose: string): KeyObject {
  const derived = derivedBytes(privateKey, purpose, DERIVED_BYTES)
  const number = (BigInt(`0x${derived.toString('hex')}`) % (ORDER - 1n)) + 1n
  const scalar = Buffer.from(number.toString(16).padStart(2 * SCALAR_BYTES, '0'), 'hex')
  const pair = createECDH('prime256v1')
  pair.setPrivateKey(scalar)
  const point = pair.getPublicKey().subarray(1)
  const [x, y] = [point.subarray(0, SCALAR_BYTES), point.subarray(SCALAR_BYTES)]
  const text = (bytes: Buffer) => bytes.toString('base64url')
  return createPrivateKey({ format: 'jwk', key: { kty: 'EC', crv: 'P-256', d: text(scalar), x: text(x), y: text(y) } })
}
