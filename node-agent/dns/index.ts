/**
 * The agent's side of cluster DNS. It writes the records to disk, and a separate process serves them, so DNS survives
 * agent restarts. Without a systemd service for that process, the agent serves DNS itself.
 */

import { isDeepStrictEqual } from 'node:util'
import { run } from '../../lib/os/command.ts'
import { systemClock } from '../../lib/time/clock.ts'
import { lastKnown } from '../last-known.ts'
import type { MachineNetwork } from '../network/index.ts'
import type { Objects } from '../services/known-services.ts'
import { ensureDnsAddress } from './address.ts'
import type { DnsState } from './name-servers.ts'
import { buildDnsRecords } from './records.ts'
import { type DnsServerOptions, RECORDS_FILE, STATE_FILE, type StoredRecords, serveDns } from './server.ts'

const SERVICE = 'flotilla-names.service'

export interface DnsManagerOptions extends DnsServerOptions {
  readonly network: Pick<MachineNetwork, 'machines'>
  /** Whether this machine's systemd may have the service. */
  readonly hasNamesService: boolean
  /** Called on each `keep`; undefined means that there is no problem to report. */
  readonly onState?: ((state: DnsState | undefined) => void) | undefined
}

export interface DnsManager {
  /** Resolves once the records are on disk. They are rebuilt only if `objects` or the machines are new. */
  keep(objects: Objects): Promise<void>
  /** Call after the signal has fired. `isForGood` means that the pod network was removed. */
  end(isForGood: boolean): Promise<void>
}

export function createDnsManager(options: DnsManagerOptions, signal: AbortSignal): DnsManager {
  const { network, onState, log } = options
  const kept = lastKnown<StoredRecords>(options.dataDir, RECORDS_FILE, systemClock.monotonicMs)
  const stateFile = lastKnown<DnsState>(options.dataDir, STATE_FILE, systemClock.monotonicMs)
  const resolve = async (): Promise<void> => {
    if (!(options.hasNamesService && (await startService()))) await serveDns(options, signal)
  }
  let resolving: Promise<void> | undefined
  let written: { readonly objects: Objects; readonly machines: ReadonlyMap<string, string> } | undefined
  return {
    keep: async (objects) => {
      resolving ??= resolve().catch((error: unknown) => log.error({ err: error }, 'failed to start the DNS server'))
      const machines = network.machines()
      if (written?.objects !== objects || !isDeepStrictEqual(written.machines, machines)) {
        written = undefined
        await kept.keep([...buildDnsRecords({ ...objects, machines })], true)
        written = { objects, machines }
      }
      await ensureDnsAddress()
      onState?.(await stateFile.read())
    },
    end: async (isForGood) => {
      await resolving
      if (!isForGood) return
      if (options.hasNamesService) await run('systemctl', ['stop', SERVICE])
      await Promise.all([kept.remove(), stateFile.remove()])
      onState?.(undefined)
    },
  }
}

/** Returns false if the service does not exist. */
async function startService(): Promise<boolean> {
  const { code } = await run('systemctl', ['start', '--no-block', SERVICE])
  return code === 0
}
