/** Schemas of the listening sockets in the status of Units and Machines. */
import * as z from 'zod'

const FIELDS = {
  port: z.int().min(1).max(65_535).describe('Port number.'),
  protocol: z.enum(['TCP', 'UDP']).describe('Transport protocol.'),
  address: z.string().describe('Local address of the socket. 0.0.0.0 and :: stand for all addresses of the machine.'),
}

export const MAX_UNIT_LISTENS = 32
export const UnitListens = z.array(z.strictObject(FIELDS)).max(MAX_UNIT_LISTENS)
export type UnitListens = z.output<typeof UnitListens>

export const MAX_MACHINE_LISTENS = 64
export const MachineListens = z
  .array(z.strictObject({ ...FIELDS, unit: z.string().optional().describe('The systemd unit that owns the socket.') }))
  .max(MAX_MACHINE_LISTENS)
export type MachineListens = z.output<typeof MachineListens>
