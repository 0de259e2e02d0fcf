/** What the arrival of a machine's heartbeats shows before its lease expires. */
import { Machine } from '../../../crds/index.ts'
import { humanDuration } from '../../../crds/kind/age.ts'
import type { Notice } from '../../../lib/domain/diagnosis/report.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import type { View } from '../view.ts'
import { toObjectRef } from './result.ts'

/** An agent renews four times per lease, so a renewal that is merely late does not reach this. */
const SILENT_SHARE = 1 / 2

interface Silence {
  readonly silenceMs: number
  readonly leaseMs: number
}

/** Undefined unless the machine has missed a heartbeat. */
export function findSilence(machineName: string, view: View): Silence | undefined {
  const heartbeat = view.findHeartbeat(machineName)
  const leaseMs = (heartbeat?.lease.spec?.leaseDurationSeconds ?? 0) * 1_000
  if (heartbeat === undefined || leaseMs === 0) return undefined
  const silenceMs = view.now.getTime() - heartbeat.atMs
  return silenceMs > leaseMs * SILENT_SHARE ? { silenceMs, leaseMs } : undefined
}

/** The machines that are still Ready, but have missed a heartbeat. */
export function findSilentMachines(view: View): Notice[] {
  const ready = view.list<Machine>(Machine).filter(isMachineReady)
  return ready.flatMap((machine): Notice[] => {
    const silence = findSilence(machine.metadata.name, view)
    if (silence === undefined) return []
    const { silenceMs, leaseMs } = silence
    const message = `has sent no heartbeat for ${humanDuration(silenceMs)}, and is considered lost after ${humanDuration(leaseMs)}`
    return [{ object: toObjectRef(machine), message, isDown: true }]
  })
}

/** How far the machine's clock is ahead of this server's. 0 until this server has seen a heartbeat arrive. */
export function findClockOffsetMs({ metadata }: Readonly<Machine>, view: View): number {
  const heartbeat = view.findHeartbeat(metadata.name)
  return heartbeat?.isObserved ? Date.parse(heartbeat.lease.spec?.renewTime ?? '') - heartbeat.atMs : 0
}

/** The earliest time that the machine's clock can show now. Undefined until this server has seen a heartbeat arrive. */
export function findMachineTimeMs(machineName: string, view: View): number | undefined {
  const heartbeat = view.findHeartbeat(machineName)
  const renewedMs = Date.parse(heartbeat?.lease.spec?.renewTime ?? '')
  if (!heartbeat?.isObserved || Number.isNaN(renewedMs)) return undefined
  return renewedMs + view.now.getTime() - heartbeat.atMs
}
