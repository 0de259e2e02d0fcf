/** Keeps the port of a host service reserved after its socket has left the Machine's status. */
import { Machine, Unit } from '../../../crds/index.ts'
import {
  belongsToHostService,
  FIRST_EPHEMERAL_PORT,
  listClosedSockets,
  MAX_MACHINE_SOCKETS,
  type MachineSocket,
} from '../../../crds/machine/listening-sockets.ts'
import { formatClaim } from '../../../lib/domain/ports/claims.ts'
import type { AdmissionPlugin } from '../../registry/admission.ts'
import type { Registry } from '../../registry/registry.ts'

const RESERVATION_MS = 7 * 24 * 3_600_000

export function closedSocketRecords(registry: Registry): AdmissionPlugin {
  // A Unit that is leaving the machine is briefly reported as one of its services.
  const belongsToUnit = ({ unit = '' }: MachineSocket): boolean =>
    registry.find({ kind: Unit, namespace: undefined, name: unit }) !== undefined
  return {
    handles: (kind, { part }) => kind.key === Machine.key && part === 'status',
    seesAllRequests: true,
    stamp: (object, { previous }) => {
      const { status } = object as Machine
      if (status === undefined) return
      const before = (previous as Machine | undefined)?.status
      const now = new Date()
      const reservedUntil = new Date(now.getTime() + RESERVATION_MS).toISOString()
      const open = new Set(status.listens?.filter(belongsToHostService).map(socketKey))
      const isClosed = (socket: MachineSocket): boolean => !open.has(socketKey(socket))
      const known = new Set(before?.listens?.map(socketKey))
      const opened = (status.listens ?? []).filter((socket) => !known.has(socketKey(socket)))
      const added = (before?.listens ?? [])
        .filter((socket) => belongsToHostService(socket) && isClosed(socket) && !belongsToUnit(socket))
        .filter((socket) => !opened.some((other) => isEphemeralReplacement(socket, other)))
        .map(({ port, protocol, address }) => ({ port, protocol, address, reservedUntil }))
      // If the list is full, the high ports are dropped, which are mostly ephemeral.
      const closed = [...listClosedSockets(before, now).filter(isClosed), ...added].sort((a, b) => a.port - b.port)
      if (closed.length > 0) status.closedSockets = closed.slice(0, MAX_MACHINE_SOCKETS)
      else delete status.closedSockets
    },
  }
}

/** A service that lets the kernel choose its port, such as rpc.statd, does not return to the previous one. */
function isEphemeralReplacement(closed: MachineSocket, opened: MachineSocket): boolean {
  const isSameUse = closed.unit === opened.unit && closed.protocol === opened.protocol
  return isSameUse && closed.address === opened.address && Math.min(closed.port, opened.port) >= FIRST_EPHEMERAL_PORT
}

function socketKey(socket: MachineSocket): string {
  return formatClaim(socket, socket.address)
}
