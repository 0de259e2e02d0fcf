/** Finds the claims that go back together with a kept copy. Pure, and imports no schemas, for the console's sake. */
import { sourceKey } from '../../../crds/backup/source-key.ts'
import type { VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { type Copy, isKept, lastUsedMs, newestFirst, ownerKey } from './copies.ts'

/** The deleted claims of a pod are released one after the other when it stops. */
const RELEASE_WINDOW_MS = 60_000

/** The other claims of the transfer that has replaced the copy. Undefined if there is no such transfer. */
export function listSwitchedWith(copy: Copy, transfers: readonly Readonly<VolumeTransfer>[]): string[] | undefined {
  const replacer = transfers.find(({ metadata }) => metadata.name === copy.status?.replacedBy)
  if (replacer === undefined) return undefined
  return transfers
    .filter((other) => other !== replacer && replacer.status?.members?.includes(other.metadata.uid ?? ''))
    .flatMap(({ spec, status }) => (status?.sourceVolume && spec.claimName) || [])
}

/** For each of the application's claims, the copy that it stopped using at the same time, and for the same reason. */
export function listReleasedCopies(copy: Copy, copies: readonly Copy[], claimNames: readonly string[]): Copy[] {
  // The retained volumes of a recreated namespace have no time, and count as released together.
  const distanceMs = (other: Copy): number => Math.abs(lastUsedMs(other) - lastUsedMs(copy))
  const released = copies
    .filter((other) => isKept(other) && other.status?.reason === copy.status?.reason)
    .filter((other) => distanceMs(other) < RELEASE_WINDOW_MS)
    .sort((a, b) => distanceMs(a) - distanceMs(b) || newestFirst(a, b))
  return claimNames.flatMap((name) => {
    const key = sourceKey({ ...copy.spec.owner, name })
    return released.find((other) => ownerKey(other) === key) ?? []
  })
}
