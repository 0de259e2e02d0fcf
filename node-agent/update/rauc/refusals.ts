/** Classifies RAUC's errors by their text, since RAUC has no error codes. */
import { type RefusalReason, UpdateRefusedError } from '../engine.ts'

const REASONS: readonly (readonly [RegExp, RefusalReason])[] = [
  [/Compatible mismatch/i, 'Incompatible'],
  [/Verify error|unable to get (local )?issuer|self-signed|certificate (is not|has expired|purpose)/i, 'UnknownSigner'],
  [/bundle identifier|Signature size|exceeds bundle size|not a multiple|truncated|payload is corrupted/i, 'Damaged'],
  [/digest failure|content verify error|verification failure|signature (verification )?fail|CMS/i, 'BadSignature'],
  [/too small for|larger than|No space left on device/i, 'TooBig'],
  [/format '[^']*' not allowed|\/dev\/mapper\/control|unsupported bundle|No handler|not supported/i, 'Unsupported'],
]

/** RAUC does not trust the bundle's filesystem to prevent concurrent changes. */
export const UNTRUSTED_FILESYSTEM =
  /unable to find mounted device|unsafe filesystem|unkown filesystem|unknown filesystem/i

/** Returns an UpdateRefusedError if the release is at fault, otherwise a retryable error. */
export function raucError(words: string): Error {
  const reason = REASONS.find(([pattern]) => pattern.test(words))?.[1]
  return reason ? new UpdateRefusedError(reason, words) : new Error(`RAUC: ${words}`)
}
