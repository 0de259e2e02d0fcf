/** Determines why the host has rebooted, and for how long it was down. */
import { MACHINE_LEASES } from '../../crds/group.ts'
import { Lease } from '../../crds/kubernetes/index.ts'
import { describeReboot, type LastReboot } from '../../crds/machine/last-reboot.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { wantsReboot } from '../../lib/domain/update/reboot-locks.ts'
import { readBootTimeMs } from '../../lib/os/boot.ts'
import { formatTime } from '../../lib/time/format.ts'
import { readShutdown, type Shutdown } from './crashes.ts'

interface Options {
  readonly client: Pick<ApiClient, 'get'>
  readonly machineName: string
  readonly dataDir: string
  readonly events: Pick<EventRecorder, 'record'>
}

interface Call {
  readonly signal: AbortSignal
  readonly timeoutMs?: number
}

export interface RebootReporter {
  /** Only the Lease shows when a crash happened, so call this before renewing it. Rejects if no server responds. */
  readonly readLastHeartbeat: (call: Call) => Promise<void>
  /** `machine` still has the status of the previous boot. */
  readonly buildStatus: (machine: Readonly<Machine>, call: Call) => Promise<LastReboot>
  readonly recordEvent: (machine: Readonly<Machine>, reboot: LastReboot) => void
}

/** Must resolve before the crash detector starts, which replaces the record of the previous boot. */
export async function openRebootReporter({ client, machineName, dataDir, events }: Options): Promise<RebootReporter> {
  let shutdown = await readShutdown(dataDir)
  let needsLease = shutdown.isCrash
  const readLastHeartbeat = async (call: Call): Promise<void> => {
    if (!needsLease) return
    const lease = await client.get(Lease, machineName, { ...call, namespace: MACHINE_LEASES }).catch((error) => {
      if (!isApiError(error) || isApiError(error, 429, 503)) throw error
    })
    // A concurrent call may have finished first, and the Lease may have been renewed since.
    if (needsLease && lease?.spec?.renewTime) shutdown = { isCrash: true, atMs: Date.parse(lease.spec.renewTime) }
    needsLease = false
  }
  return {
    readLastHeartbeat,
    buildStatus: async (machine, call) => {
      await readLastHeartbeat(call)
      return buildLastReboot(machine, shutdown, readBootTimeMs())
    },
    recordEvent: (machine, reboot) => {
      const type = reboot.reason === 'Crash' ? 'Warning' : 'Normal'
      events.record(machine, { type, reason: 'Rebooted', message: describeReboot(reboot) })
    },
  }
}

function buildLastReboot(machine: Readonly<Machine>, { isCrash, atMs }: Shutdown, bootMs: number): LastReboot {
  return {
    reason: isCrash ? 'Crash' : classifyShutdown(machine),
    ...(atMs !== undefined && atMs <= bootMs && { downTime: formatTime(new Date(atMs)) }),
    bootTime: formatTime(new Date(bootMs)),
  }
}

function classifyShutdown(machine: Readonly<Machine>): LastReboot['reason'] {
  if (!machine.spec?.desiredUpdate?.allowReboot) return 'Shutdown'
  return wantsReboot(machine) ? 'Requested' : 'Update'
}
