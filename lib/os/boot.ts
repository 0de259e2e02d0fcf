/** The host's current boot. */
import { uptime } from 'node:os'
import { readTextOrEmpty } from './files.ts'

const TICK_MS = 10

let bootTimeMs: number | undefined

export function readBootID(): string {
  return readTextOrEmpty('/proc/sys/kernel/random/boot_id').trim()
}

/** When PID 1 started. In a container, such as an LXC guest, that is long after the kernel did. */
export function readBootTimeMs(): number {
  bootTimeMs ??= Math.round(Date.now() - uptime() * 1_000 + Number(readInitStartTicks()) * TICK_MS)
  return bootTimeMs
}

/** Field 22 of PID 1's status, in clock ticks since the kernel started. Empty if /proc hides it. */
export function readInitStartTicks(): string {
  const status = readTextOrEmpty('/proc/1/stat')
  return status.slice(status.lastIndexOf(')') + 2).split(' ')[19] ?? ''
}
