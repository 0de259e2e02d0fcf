/** Encrypts the parts of a Rollout that its readers may not see. Only the servers and the controllers have the key. */
import { createCipheriv, createDecipheriv, createHmac, hkdfSync, randomBytes } from 'node:crypto'
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib'
import type { ApiObject, Metadata } from '../../../crds/kind/kind.ts'
import { recordAt } from '../../../crds/kind/record.ts'
import { canonicalJson, parseJson, toJson } from '../../encoding/json.ts'

export type SealedPart = 'plan' | 'journal' | 'log'

export interface Sealer {
  seal(part: SealedPart, value: unknown): string
  /** Throws if the text was sealed with another key, or for another part or Rollout. */
  open<T>(part: SealedPart, sealed: string): T
}

export const KEY_SECRET = { namespace: 'kube-system', name: 'flotilla-rollout-key' } as const

/** Another encoding or content needs another version. */
const VERSION = 'v1:'
const CIPHER = 'aes-256-gcm'
const KEY_BYTES = 32
const NONCE_BYTES = 12
const TAG_BYTES = 16
/** A journal repeats each object, which only a large window removes. */
const COMPRESSION = { params: { [constants.BROTLI_PARAM_QUALITY]: 2, [constants.BROTLI_PARAM_LGWIN]: 22 } }

export function createKeySecret(): ApiObject {
  const data = { key: randomBytes(KEY_BYTES).toString('base64') }
  return { apiVersion: 'v1', kind: 'Secret', metadata: { ...KEY_SECRET }, immutable: true, data }
}

export function createSealer(keySecret: ApiObject, { uid = '' }: Metadata): Sealer {
  return {
    seal: (part, value) => {
      const nonce = randomBytes(NONCE_BYTES)
      const cipher = createCipheriv(CIPHER, deriveKey(keySecret, `${part} ${uid}`), nonce)
      const content = Buffer.concat([cipher.update(brotliCompressSync(toJson(value), COMPRESSION)), cipher.final()])
      return VERSION + Buffer.concat([nonce, cipher.getAuthTag(), content]).toString('base64')
    },
    open: <T>(part: SealedPart, sealed: string): T => {
      const bytes = Buffer.from(sealed.slice(VERSION.length), 'base64')
      const decipher = createDecipheriv(CIPHER, deriveKey(keySecret, `${part} ${uid}`), bytes.subarray(0, NONCE_BYTES))
      decipher.setAuthTag(bytes.subarray(NONCE_BYTES, NONCE_BYTES + TAG_BYTES))
      const content = Buffer.concat([decipher.update(bytes.subarray(NONCE_BYTES + TAG_BYTES)), decipher.final()])
      return parseJson(brotliDecompressSync(content).toString()) as T
    },
  }
}

/** It differs between scopes, so nobody can test a guess against the digest of another's plan. */
export function digestFor(keySecret: ApiObject, scope: readonly (string | undefined)[], value: unknown): string {
  const hmac = createHmac('sha256', deriveKey(keySecret, 'digest'))
  return hmac.update(canonicalJson([scope, value])).digest('base64url')
}

function deriveKey(keySecret: ApiObject, purpose: string): Buffer {
  const key = Buffer.from(String(recordAt(keySecret, 'data')?.key ?? ''), 'base64')
  if (key.length !== KEY_BYTES) throw new Error(`secret/${KEY_SECRET.name} in ${KEY_SECRET.namespace} has no valid key`)
  return Buffer.from(hkdfSync('sha256', key, '', purpose, KEY_BYTES))
}
