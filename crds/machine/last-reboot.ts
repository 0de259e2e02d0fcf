/** A machine's most recent reboot. Its agent reports it in the same write as the new boot ID. */
import * as z from 'zod'
import { humanDuration } from '../kind/age.ts'

export const LastReboot = z.strictObject({
  reason: z
    .enum(['Update', 'Requested', 'Shutdown', 'Crash'])
    .describe('Update or Requested for a coordinated reboot, Shutdown for another orderly one, and Crash otherwise.'),
  downTime: z.iso.datetime().optional().describe('Time at which the agent stopped or sent its last heartbeat.'),
  bootTime: z.iso.datetime().describe('Time at which the host booted.'),
})
export type LastReboot = z.output<typeof LastReboot>

const SUMMARIES: Readonly<Record<LastReboot['reason'], string>> = {
  Update: 'rebooted for an update',
  Requested: 'rebooted as requested',
  Shutdown: 'rebooted after an orderly shutdown',
  Crash: 'rebooted after a crash or a power failure',
}

/** Completes a sentence that starts with the machine's name. */
export function summarizeReboot({ reason }: LastReboot): string {
  return SUMMARIES[reason]
}

/** The summary with the downtime. */
export function describeReboot(reboot: LastReboot): string {
  const { downTime, bootTime } = reboot
  if (downTime === undefined) return `${summarizeReboot(reboot)}; it booted at ${bootTime}`
  const downtime = humanDuration(Date.parse(bootTime) - Date.parse(downTime))
  return `${summarizeReboot(reboot)}; it was down for ${downtime}, until ${bootTime}`
}
