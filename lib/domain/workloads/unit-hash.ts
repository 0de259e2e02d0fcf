/**
 * Hashes of a unit's files.
 *
 * `contentHash` is the SHA-1 of the unit file alone, as in fleet, and is reported in status.hash.
 *
 * `filesHash`, in the agent, covers the file and all drop-ins, including generated ones, and decides whether to
 * reinstall.
 *
 * `restartHash` covers the file, drop-ins, literal values and the names (not contents) of ConfigMaps and Secrets, and
 * decides whether to restart (docs/design/units.md).
 *
 * For a unit that is only a file, all three are equal, so records of earlier agents remain valid.
 */
import { createHash } from 'node:crypto'
import type { Unit } from '../../../crds/unit/unit.ts'

export function contentHash(content: string): string {
  return createHash('sha1').update(content).digest('hex')
}

export function restartHash({ spec }: Readonly<Unit>): string {
  const { content, dropIns = [], environment = [], credentials = [] } = spec
  const parts = [
    ...dropIns.map(({ name, content: text }) => ['dropIn', name, text]),
    ...environment.map(({ name, value, configMapKeyRef: ref }) => ['environment', name, value, ref?.name, ref?.key]),
    ...credentials.map(({ name, secretKeyRef: ref }) => ['credential', name, ref.name, ref.key]),
  ]
  // Sorted, because these are keyed lists that an apply may reorder.
  return combinedHash(content, parts.map((part) => JSON.stringify(part)).toSorted())
}

export function combinedHash(content: string, parts: readonly unknown[]): string {
  return parts.length === 0 ? contentHash(content) : contentHash(JSON.stringify([content, ...parts]))
}

/**
 * Unit types that a change does not restart, because that would stop all their members. A reload applies new settings,
 * and a start pulls in a target's new dependencies. Devices cannot be stopped.
 */
export const NEVER_RESTARTED_TYPES: ReadonlySet<string> = new Set(['slice', 'target', 'device'])
