/** The listening sockets in the status of Units and Machines. */
import * as z from 'zod'

const FIELDS = {
  port: z.int().min(1).max(65_535).describe('Port number.'),
  protocol: z.enum(['TCP', 'UDP']).describe('Transport protocol.'),
  address: z.string().describe('Local address of the socket. 0.0.0.0 and :: stand for all addresses of the machine.'),
}

/** Start of the kernel's ephemeral port range. */
export const FIRST_EPHEMERAL_PORT = 32_768

export const MAX_UNIT_SOCKETS = 32
export const UnitSockets = z.array(z.strictObject(FIELDS)).max(MAX_UNIT_SOCKETS)
export type UnitSockets = z.output<typeof UnitSockets>

export const MAX_MACHINE_SOCKETS = 64
export const MachineSockets = z
  .array(z.strictObject({ ...FIELDS, unit: z.string().optional().describe('The systemd unit that owns the socket.') }))
  .max(MAX_MACHINE_SOCKETS)
export type MachineSockets = z.output<typeof MachineSockets>
export type MachineSocket = MachineSockets[number]

export const ClosedSockets = z
  .array(z.strictObject({ ...FIELDS, reservedUntil: z.string().describe('Time at which the reservation expires.') }))
  .max(MAX_MACHINE_SOCKETS)
export type ClosedSockets = z.output<typeof ClosedSockets>

interface SocketStatus {
  readonly listens?: MachineSockets | undefined
  readonly closedSockets?: ClosedSockets | undefined
}

/** The agent holds the host ports of pods, and may report them for minutes after the pods are gone. */
export function isAgentSocket({ unit }: MachineSocket): boolean {
  return unit === 'flotilla-agent.service'
}

/** Excludes containers and the programs of login sessions, which systemd does not start again. */
export function belongsToHostService(socket: MachineSocket): boolean {
  return /\.(?:service|socket)$/.test(socket.unit ?? '') && !isAgentSocket(socket)
}

export function listClosedSockets(status: SocketStatus | undefined, now: Date): ClosedSockets {
  return (status?.closedSockets ?? []).filter(({ reservedUntil }) => Date.parse(reservedUntil) > now.getTime())
}

/** The sockets of the machine's own services, whether they are running or stopped. */
export function listReservedSockets(status: SocketStatus | undefined, now: Date): MachineSockets {
  return [...(status?.listens ?? []).filter(belongsToHostService), ...listClosedSockets(status, now)]
}
