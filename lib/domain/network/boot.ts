/** The boot of a lease's machine, which tells the other machines that their older connections to it are dead. */

import { BOOT_ANNOTATION } from '../../../crds/keys/network.ts'
import type { Subnet } from '../../../crds/subnet/subnet.ts'

/** The time of a boot is recorded once, because it shifts whenever the clock is set. */
export function formatBoot({ metadata }: Readonly<Subnet>, id: string, timeMs: number): string {
  const stored = metadata.annotations?.[BOOT_ANNOTATION]
  return stored?.startsWith(`${id} `) ? stored : `${id} ${new Date(timeMs).toISOString()}`
}

/** Undefined unless the machine has booted since the lease was created. */
export function readRebootTimeMs({ metadata }: Readonly<Subnet>): number | undefined {
  const timeMs = Date.parse(metadata.annotations?.[BOOT_ANNOTATION]?.split(' ')[1] ?? '')
  return timeMs > Date.parse(metadata.creationTimestamp ?? '') ? timeMs : undefined
}
