/** The `spec.approvals` entry that lets package updates continue after failures. */
import { createHash } from 'node:crypto'

/** The approval covers exactly these failed boots, so a later failure needs a new one. */
export function failedBootsApproval(bootIDs: readonly string[]): string {
  const hash = createHash('sha256').update(bootIDs.toSorted().join(' '))
  return `packages/despite/${hash.digest('hex').slice(0, 12)}`
}
