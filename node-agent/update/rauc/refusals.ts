/** Why RAUC does not take a release, out of its own words: it has no codes for that. */
import { type RefusalReason, UpdateRefusedError } from '../engine.ts'

const REASONS: readonly (readonly [RegExp, RefusalReason])[] = [
  [/Compatible mismatch/i, 'Incompatible'],
  [/Verify error|unable to get (local )?issuer|self-signed|certificate (is not|has expired|purpose)/i, 'UnknownSigner'],
  [/bundle identifier|Signature size|exceeds bundle size|not a multiple|truncated|payload is corrupted/i, 'Damaged'],
  [/digest failure|content verify error|verification failure|signature (verification )?fail|CMS/i, 'BadSignature'],
  [/too small for|larger than|No space left on device/i, 'TooBig'],
  [/format '[^']*' not allowed|\/dev\/mapper\/control|unsupported bundle|No handler|not supported/i, 'Unsupported'],
]

/** The release does not lie where RAUC trusts nobody to change it meanwhile. */
export const WRONG_PLACE = /unable to find mounted device|unsafe filesystem|unkown filesystem|unknown filesystem/i

/** What to throw: a refusal where the release is at fault, else an error that may pass. */
export function raucError(words: string): Error {
  const reason = REASONS.find(([pattern]) => pattern.test(words))?.[1]
  return reason ? new UpdateRefusedError(reason, words) : new Error(`RAUC: ${words}`)
}
