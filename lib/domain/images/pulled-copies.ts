/** Images that a drain copies between machines while their registry is down. Pure. */
import { createHash } from 'node:crypto'
import { normalizeReference, toNamespaceReference } from '../../../crds/image/reference.ts'

/** Docker passes on the cause only as text. Any other failure may be the registry's refusal. */
const OUTAGE =
  /connection (?:refused|reset)|no such host|no route to host|network is unreachable|server misbehaving|temporary failure|timeout|timed out|deadline exceeded|\bEOF\b|too ?many ?requests|\b50[0234] (?:Internal|Bad|Service|Gateway)/i

export function isRegistryOutage(refusal: string): boolean {
  return OUTAGE.test(refusal)
}

/**
 * The copy's only name. Under the registry's name, other namespaces would run a private image, or one that only the
 * drained machine vouches for.
 */
export function toCopyReference(namespace: string, image: string): string {
  const hash = createHash('sha256').update(normalizeReference(image)).digest('hex').slice(0, 32)
  return toNamespaceReference(namespace, `flotilla-copy:${hash}`)
}
