/**
 * Makes the stamp of a rolling restart (lib/domain/workloads/unit-restart-request.ts) take effect exactly once. A new stamp changes the
 * unit's hash like any drop-in. This module handles the cases in which a changed hash must not restart the unit.
 */
import type { Unit } from '../../crds/unit/unit.ts'
import { restartHash } from '../../lib/domain/workloads/unit-hash.ts'
import { readRestartStamp, withRestartStamp } from '../../lib/domain/workloads/unit-restart-request.ts'
import type { RestartStamp, UnitRecord } from './agent-state.ts'
import type { UnitDriver } from './driver.ts'
import type { DesiredUnit } from './plan.ts'

type StampedUnit = Pick<DesiredUnit, 'uid' | 'hash' | 'stamp'>
type Driver = Pick<UnitDriver, 'invocation'>

export function describeStamp(unit: Readonly<Unit>): RestartStamp | undefined {
  const requestedAt = readRestartStamp(unit.spec)
  if (requestedAt === undefined) return undefined
  return { requestedAt, unstampedHash: restartHash({ ...unit, spec: withRestartStamp(unit.spec, undefined) }) }
}

/** Notes the runs that are about to be replaced. Save the records before the restarts. */
export async function noteRestarts(
  units: readonly StampedUnit[],
  records: Map<string, UnitRecord>,
  driver: Driver,
): Promise<void> {
  for (const { uid, hash, stamp } of units) {
    const record = records.get(uid)
    if (record === undefined) continue
    const replacedInvocation = await driver.invocation(record.unitName)
    records.set(uid, { ...record, pendingRestart: { hash, stamp, replacedInvocation } })
  }
}

/** Updates the records of units that need no restart although their hash has changed. */
export async function skipNeedlessRestarts(
  units: readonly StampedUnit[],
  records: Map<string, UnitRecord>,
  driver: Driver,
): Promise<void> {
  for (const unit of units) {
    const stored = records.get(unit.uid)
    if (stored === undefined) continue
    const record = stored.pendingRestart ? resolveRestart(stored, await driver.invocation(stored.unitName)) : stored
    records.set(unit.uid, hasOnlyOlderStamp(unit, record) ? { ...record, hash: unit.hash, stamp: unit.stamp } : record)
  }
}

/** The agent may have been killed between restarting the unit and recording that. */
function resolveRestart({ pendingRestart, ...record }: UnitRecord, invocation: string): UnitRecord {
  if (!pendingRestart || invocation === '' || invocation === pendingRestart.replacedInvocation) return record
  return { ...record, hash: pendingRestart.hash, stamp: pendingRestart.stamp }
}

/** A restored backup gives all instances an older stamp at once, or none. */
function hasOnlyOlderStamp({ hash, stamp }: StampedUnit, record: UnitRecord): boolean {
  if (record.stamp === undefined) return false
  if (stamp === undefined) return hash === record.stamp.unstampedHash
  return stamp.unstampedHash === record.stamp.unstampedHash && stamp.requestedAt < record.stamp.requestedAt
}
