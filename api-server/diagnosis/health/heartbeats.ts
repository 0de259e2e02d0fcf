/** What the arrival of a machine's heartbeats shows before its lease expires. */
import { Machine } from '../../../crds/index.ts'
import { humanDuration } from '../../../crds/kind/age.ts'
import type { Assessment, Notice } from '../../../lib/domain/diagnosis/report.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { suggestAgentCheck } from '../explain/machine.ts'
import type { PartialObject, View } from '../view.ts'
import { isOfKind, toObjectRef } from './result.ts'

/** An agent renews four times per lease, so a renewal that is merely late does not reach this. */
const SILENT_SHARE = 1 / 2
const UNCONFIRMED = 'may be up or down: this server has not seen a heartbeat from it yet'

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
  return listReadyMachines(view).flatMap((machine): Notice[] => {
    const silence = findSilence(machine.metadata.name, view)
    if (silence === undefined) return []
    return [{ object: toObjectRef(machine), message: describeSilence(silence), isDown: true }]
  })
}

/** The machines that are Ready only by what was stored before this server started, and are not yet silent. */
export function findUnconfirmedMachines(view: View): Notice[] {
  const unconfirmed = listReadyMachines(view).filter(({ metadata }) => awaitsFirstHeartbeat(metadata.name, view))
  return unconfirmed.map((machine) => ({ object: toObjectRef(machine), message: UNCONFIRMED }))
}

/**
 * Corrects the verdict of a Ready machine that is silent or unconfirmed. Neither is a failure, because only the
 * controllers declare a machine lost. Apply it after the progress deadline, which ignores heartbeats.
 */
export function explainHeartbeats(object: PartialObject, assessment: Assessment, view: View): Assessment {
  if (!isOfKind(object, Machine) || !isMachineReady(object as Machine)) return assessment
  const { name } = object.metadata
  const because = [`by its last report, it ${assessment.verdict}`, ...assessment.because]
  const tone = assessment.tone === 'bad' ? 'bad' : 'warn'
  if (awaitsFirstHeartbeat(name, view)) return { ...assessment, verdict: UNCONFIRMED, tone, because }
  const silence = findSilence(name, view)
  if (silence === undefined) return assessment
  const health = assessment.health === 'failed' ? 'failed' : 'progressing'
  const next = [suggestAgentCheck(name), ...assessment.next]
  return { ...assessment, health, verdict: describeSilence(silence), tone, because, next }
}

function listReadyMachines(view: View): Readonly<Machine>[] {
  return view.list<Machine>(Machine).filter(isMachineReady)
}

function awaitsFirstHeartbeat(machineName: string, view: View): boolean {
  return view.findHeartbeat(machineName)?.isObserved === false && findSilence(machineName, view) === undefined
}

function describeSilence({ silenceMs, leaseMs }: Silence): string {
  return `has sent no heartbeat for ${humanDuration(silenceMs)}, and is considered lost after ${humanDuration(leaseMs)}`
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
