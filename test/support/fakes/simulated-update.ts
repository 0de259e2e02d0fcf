/** Simulates the agent's update logic, one step per call. */
import type { Machine } from '../../../crds/machine/machine.ts'
import { wantsReboot } from '../../../lib/domain/update/reboot-locks.ts'

type Status = NonNullable<Machine['status']>
type Update = NonNullable<Status['update']>

export interface SimulatedUpdates {
  /** Releases that fail on every machine. */
  readonly bad?: readonly string[]
  readonly now: Date
}

const OLD = '1.0'
const DOWN = new Set<Update['phase']>(['Rebooting', 'Trial', 'Soaking', 'RollingBack'])

/** Whether the machine may be unreachable or runs an unconfirmed release. */
export function isDown({ status }: Readonly<Machine>): boolean {
  return status?.update !== undefined && DOWN.has(status.update.phase)
}

/** A machine that runs 1.0. */
export function firstStatus(name: string): Status {
  const lastTransitionTime = '2026-01-01T00:00:00Z'
  return {
    machineID: `id-${name}`,
    bootID: `${name}-1`,
    conditions: [{ type: 'Ready', status: 'True', reason: 'AgentReady', message: 'ready', lastTransitionTime }],
    updateSlots: [{ name: 'B', version: OLD }],
    update: { phase: 'Idle', engine: 'rauc', version: OLD, bootID: `${name}-1` },
  }
}

/** Returns the next status, or undefined if it is unchanged. */
export function simulateUpdateStep(machine: Readonly<Machine>, played: SimulatedUpdates): Status | undefined {
  const { metadata, status } = machine
  const { update, bootID = '' } = status ?? {}
  if (status === undefined || update === undefined) return undefined
  const next = stepOf(update, machine, played)
  const observedGeneration = metadata.generation ?? 0
  if (next === undefined) {
    // Others are not worth a write.
    const isTakenBack = machine.spec?.desiredUpdate?.allowReboot === false
    if (!isTakenBack || update.observedGeneration === observedGeneration) return undefined
    return { ...status, update: { ...update, observedGeneration } }
  }
  const boot = next.reboots ? bootID.replace(/\d+$/, (count) => String(Number(count) + 1)) : bootID
  const { rejected = update.rejected, ...reported } = next.status
  const since = played.now.toISOString()
  return {
    ...status,
    bootID: boot,
    update: { engine: 'rauc', ...reported, ...(rejected && { rejected }), since, bootID: boot, observedGeneration },
  }
}

interface Step {
  readonly status: Pick<Update, 'phase' | 'version' | 'staged' | 'rejected'>
  readonly reboots?: boolean
}

function stepOf(update: Update, machine: Readonly<Machine>, { bad = [], now }: SimulatedUpdates): Step | undefined {
  const { phase, version = OLD, staged } = update
  const { desiredUpdate: desired } = machine.spec ?? {}
  const isRequested = wantsReboot(machine)
  switch (phase) {
    case 'Rebooting':
      return { status: { phase: 'Trial', version: staged?.version ?? version }, reboots: true }
    case 'Trial': {
      if (!bad.includes(version)) return { status: { phase: 'Soaking', version } }
      const rejected = [{ version, reason: 'its units fail' }]
      return { status: { phase: 'FellBack', version: OLD, rejected }, reboots: true }
    }
    case 'Soaking':
      return { status: { phase: 'Confirmed', version } }
    case 'Staged': {
      if (desired === undefined && !isRequested && update.engine !== 'packages')
        return { status: { phase: 'Idle', version } }
      const holdsLock = desired?.allowReboot && desired.bootID === machine.status?.bootID
      if (!holdsLock || !(now.getTime() < Date.parse(desired.until ?? ''))) return undefined
      return { status: { phase: 'Rebooting', version, ...(staged?.version === desired.version && { staged }) } }
    }
    default: {
      if (isRequested) return { status: { phase: 'Staged', version } }
      const isWanted = desired !== undefined && desired.version !== version
      if (!isWanted || update.rejected?.some((each) => each.version === desired.version)) return undefined
      return { status: { phase: 'Staged', version, staged: { version: desired.version } } }
    }
  }
}
