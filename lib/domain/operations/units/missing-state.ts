/** Reports a unit whose state is missing. */

import type { Unit } from '../../../../crds/unit/unit.ts'
import { ACTIVE } from '../../../../crds/unit/unit-conditions.ts'
import { isParent } from '../../../../crds/unit/unit-set.ts'
import { UNITS } from '../../../client/resources.ts'
import { findCondition } from '../../../controller/conditions.ts'
import { printable } from '../../../util/printable.ts'
import { hasDurableState } from '../../backups/state-directories.ts'
import { assess } from '../client/diagnosis.ts'
import type { ApiSession, UserApi } from '../client/session.ts'
import { instancesOf } from './units.ts'

/** Takes the latest version of the unit, and resolves with the cause and the remedy once waiting is pointless. */
type MissingStateCheck = (unit: Readonly<Unit>) => Promise<string | undefined>

/** The agent repeats its check every second, so a report may briefly outlast the mount or the reset that resolves it. */
const CONFIRM_MS = 3_000
/** Finding the instances of a set lists all Units. */
const CHECK_INTERVAL_MS = 500

/** Follows one unit, or the instances of one set. */
export function trackMissingState(api: UserApi, signal: AbortSignal): MissingStateCheck {
  let checkedMs = performance.now()
  let firstSeenMs = new Map<string, number>()
  return async (unit) => {
    if (performance.now() - checkedMs < CHECK_INTERVAL_MS) return undefined
    const units = isParent(unit) ? await instancesOf(api, unit, signal) : [unit]
    const reports = units.flatMap((each) => describeMissingState(each) ?? [])
    checkedMs = performance.now()
    firstSeenMs = new Map(reports.map((report) => [report, firstSeenMs.get(report) ?? checkedMs]))
    const isConfirmed = [...firstSeenMs.values()].some((seenMs) => checkedMs - seenMs >= CONFIRM_MS)
    return isConfirmed ? reports.join('\n') : undefined
  }
}

/** Takes running units. One whose directory was deleted keeps running, but what it writes is lost. */
export async function warnOfLostState(session: ApiSession, units: readonly Readonly<Unit>[]): Promise<void> {
  const targets = units
    .filter((unit) => isParent(unit) || hasDurableState(unit))
    .map(({ metadata }) => ({ type: UNITS, namespace: undefined, name: metadata.name }))
  // The start has succeeded, even if the server is too old for a diagnosis.
  const assessments = await assess(session, targets).catch(() => [])
  for (const { cause } of assessments) {
    if (cause?.reason !== 'StateMissing') continue
    const { name } = cause.object
    session.out.warn(`${name}: ${printable(cause.message)}; run "flotilla why ${name}" before it stops`)
  }
}

function describeMissingState({ metadata, status }: Readonly<Unit>): string | undefined {
  const active = findCondition(status?.conditions, ACTIVE)
  if (active?.reason !== 'StateMissing' || active.observedGeneration !== metadata.generation) return undefined
  return `${metadata.name}: ${printable(active.message)}`
}
