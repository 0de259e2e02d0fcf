/** A short name for a pod template: the same for the same template. */
import { createHash } from 'node:crypto'
import { canonicalJson } from '../../../lib/json.ts'

/** Letters and digits that make no words. */
const LETTERS = 'bcdfghjklmnpqrstvwxz2456789'
const HASH_LENGTH = 10

export function templateHash(template: unknown): string {
  const digest = createHash('sha256').update(canonicalJson(template)).digest()
  return [...digest.subarray(0, HASH_LENGTH)].map((byte) => LETTERS[byte % LETTERS.length]).join('')
}
