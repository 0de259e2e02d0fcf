/** The steps that a plan can return. Each is one write. */
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { type CopyStatus, DataCopy } from '../../crds/machine/data-copy.ts'
import { transferOperation } from '../../crds/machine/volume-transfer.ts'
import { type Copy, findCurrent, generationOf, isAvailable, isRolledBack } from '../../lib/domain/data-copies/copies.ts'
import { sameJson } from '../../lib/encoding/same-json.ts'
import type { Observed, Transfer } from './observed.ts'

export type Step =
  | { readonly do: 'create'; readonly name: string; readonly spec: DataCopy['spec'] }
  /** Deletes the record, but no data. */
  | { readonly do: 'forget'; readonly copy: Copy }
  /** A merge patch of the object or of its status, conditional on the version of `object`. */
  | {
      readonly do: 'patch'
      readonly kind: Kind
      readonly object: ApiObject
      readonly patch: { readonly metadata?: object; readonly spec?: object; readonly status?: object }
      /** Set if the patch deletes data. */
      readonly logMessage?: string
    }

type Operation = NonNullable<CopyStatus['origin']>['operation']

export function patchSpec(kind: Kind, object: ApiObject, spec: object): Step & { readonly do: 'patch' } {
  return { do: 'patch', kind, object, patch: { spec } }
}

/** Fields that are undefined in `status` are removed. Returns undefined if nothing would change. */
export function patchStatus(kind: Kind, object: ApiObject, status: object): Step | undefined {
  const stored = (object.status ?? {}) as Record<string, unknown>
  if (Object.entries(status).every(([field, value]) => sameJson(stored[field], value))) return undefined
  const withNulls = JSON.parse(JSON.stringify(status, (_, value: unknown) => value ?? null)) as object
  return { do: 'patch', kind, object, patch: { status: withNulls } }
}

export function record(copy: Copy, status: CopyStatus): Step | undefined {
  return patchStatus(DataCopy, copy, status)
}

/** A machine can know a higher generation than a server that was restored from a backup. */
export function nextGeneration({ copies }: Observed): number {
  const known = copies.flatMap((copy) => [generationOf(copy), copy.status?.report?.generation ?? 0])
  return Math.max(0, ...known) + 1
}

/**
 * A restored server completes a switchover again, although a later transfer may have set its copy aside. That copy keeps
 * the generation that it had, so that it does not outrank its successor.
 */
function chooseGeneration(copy: Copy, transfer: Transfer | undefined, observed: Observed): number {
  const { installedBy, suffix, generation = 0 } = copy.status?.report ?? {}
  const isOutdated = transfer !== undefined && installedBy === transfer.metadata.uid && suffix !== undefined
  const isUnrecorded = observed.copies.every((other) => generationOf(other) < generation)
  return isOutdated && isUnrecorded ? generation : nextGeneration(observed)
}

/** The status that makes the copy current. `cause` is a transfer, or an operation that has none. */
export function buildCurrentStatus(copy: Copy, cause: Transfer | Operation, observed: Observed): CopyStatus {
  const transfer = typeof cause === 'string' ? undefined : cause
  const operation = typeof cause === 'string' ? cause : transferOperation(cause)
  const generation = chooseGeneration(copy, transfer, observed)
  const previous = findCurrent(observed.copies)
  const continued = operation === 'Move' ? previous?.status?.lineage : undefined
  const wasIntact = previous !== undefined && isAvailable(previous) && !isRolledBack(previous)
  const followsLoss = generation > 1 && (transfer === undefined || operation === 'Reset' || !wasIntact)
  const begun = {
    id: `${copy.metadata.name}.${generation}`,
    operation,
    followsLoss,
    backupTime: transfer?.status?.backupTime,
  }
  return {
    role: 'Current',
    generation,
    origin: {
      operation,
      time: transfer?.status?.phaseTime ?? observed.now.toISOString(),
      transferName: transfer?.metadata.name,
      transferUID: transfer?.metadata.uid,
    },
    lineage: { backupTime: undefined, ...(continued ?? begun) },
    reason: undefined,
    message: undefined,
    replacedBy: undefined,
    lastUsedTime: undefined,
    unreachableTime: undefined,
    hasSurvivor: undefined,
    keepUntil: undefined,
    newerThanBackup: undefined,
    precedesLoss: undefined,
    isRetained: undefined,
    checkID: undefined,
  }
}

export function promote(copy: Copy, cause: Transfer | Operation, observed: Observed): Step | undefined {
  return record(copy, buildCurrentStatus(copy, cause, observed))
}
